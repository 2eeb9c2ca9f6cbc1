"""A cleaner removes the old files of the cache, and leaves the newer ones and all folders."""

import pytest

from codeconvoy.workers.git.history_cache import keep_history
from codeconvoy.workers.git.source import open_source
from tests.support.samples.git_repos import commit, git, repository

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("has_newer_files", [False, True])
def test_mirrors_and_histories_are_made_again(tmp_path, monkeypatch, has_newer_files):
    monkeypatch.setenv("GIT_SSH_COMMAND", """sh -c 'for last; do :; done; eval "$last"' ssh""")
    monkeypatch.setenv("GIT_SSH_VARIANT", "simple")
    repo = repository(tmp_path / "shop", {"old": b"old"})
    cache = tmp_path / "cache"

    def read_old_file():
        source = open_source(f"host.test:{repo}", "main", cache)
        return git(keep_history(source.repo, source.commit, cache), "show", f"{source.commit}:old")

    def files():
        return {path: path.stat().st_mtime_ns for path in cache.rglob("*") if path.is_file()}

    read_old_file()
    limit = max(files().values())
    if has_newer_files:
        commit(repo, {"new": b"new"})
        read_old_file()
    for path, changed in files().items():
        if changed <= limit:
            path.unlink()
    assert read_old_file() == "old"
