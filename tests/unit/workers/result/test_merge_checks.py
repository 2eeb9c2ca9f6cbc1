"""The checks that a merge gets from the convoy.toml files before and after it."""

import pygit2
import pytest

from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.merge_checks import CheckOrigin, read_result_settings, select_merge_checks
from tests.support.samples.git_repos import commit, git, repository

WEB = "web/convoy.toml"
OLD = b'check = "old"\n'
NEW = b'check = "new"\n'
INVALID = b"check = "
KEPT = (CheckOrigin.FOLDER, "web", "old")
WRITTEN = (CheckOrigin.MERGE, "web", "new")
REMOVAL = {WEB: None, "web/a": None}
CASES = {
    "untouched": (OLD, {"b": b"b"}, [KEPT], []),
    "changed": (OLD, {WEB: NEW}, [KEPT, WRITTEN], []),
    "added": (OLD, {"convoy.toml": NEW}, [KEPT, (CheckOrigin.MERGE, "", "new")], []),
    "commented": (OLD, {WEB: OLD + b"# note\n"}, [KEPT], []),
    "emptied": (OLD, {WEB: b""}, [KEPT], []),
    "file deleted": (OLD, {WEB: None}, [KEPT], []),
    "folder deleted": (OLD, REMOVAL, [], []),
    "renamed": (
        OLD,
        REMOVAL | {"ui/convoy.toml": OLD, "ui/a": b"a"},
        [(CheckOrigin.FOLDER, "ui", "old")],
        [],
    ),
    "spoiled": (OLD, {WEB: INVALID}, [KEPT], [WEB]),
    "left invalid": (INVALID, {"b": b"b"}, [], [WEB]),
    "repaired": (INVALID, {WEB: NEW}, [WRITTEN], []),
}


@pytest.mark.parametrize(("before", "edits", "checks", "invalid"), CASES.values(), ids=CASES)
def test_the_checks_of_a_merge(tmp_path, before, edits, checks, invalid):
    root = repository(tmp_path / "repo", {"top": b"top", WEB: before, "web/a": b"a"})
    head = git(root, "rev-parse", "HEAD")
    merged = commit(root, edits)
    repo = pygit2.Repository(root)
    settings = read_result_settings(SettingsFiles.at(repo, head), JobState(job_id="job"), None, (), ())
    selected = select_merge_checks(repo, head, merged, [settings])
    assert [(one.origin, one.merged_spec.directory, one.spec.check) for one in selected.checks] == checks
    assert list(selected.invalid) == invalid
    assert selected.removed == ([WEB] if edits == REMOVAL else [])
