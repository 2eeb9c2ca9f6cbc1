"""A merge into the user's working tree runs no file of an agent, and works with any kind of index."""

import sys
from pathlib import Path

import pytest

from codeconvoy.orchestrator.actions.project.held_back import program_files
from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.actions.project.worktrees import Worktree, WorktreeVersion
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.command import ConfigEntry
from tests.support.samples.git_repos import commit, git, repository

ALL_WAYS = pytest.mark.parametrize("way", ["merge", "squash", "pick", "rebase"])
EVENTS = (
    *("pre-commit", "pre-merge-commit", "prepare-commit-msg", "commit-msg", "post-commit", "post-merge"),
    *("post-checkout", "post-index-change", "reference-transaction", "pre-auto-gc", "post-rewrite"),
)
UNUSED_PROGRAMS = (
    *("core.fsmonitor", "core.editor", "sequence.editor", "core.pager", "pager.merge", "diff.external"),
    *("diff.own.textconv", "diff.own.command", "trailer.own.cmd", "gc.recentObjectsHook"),
)
BASE = {"tool.sh": b"cat\n", "a.txt": b"1\n2\n3\n4\n5\n", "secret": b"plain\n", "far/away": b"x\n"}


class Result:
    """A result in which an agent has edited `tool.sh` and `a.txt`, and a branch that has moved since."""

    def __init__(self, root, edits=None):
        self.ran = root / "ran"
        self.repo = repository(root / "shop", BASE)
        self.configure({"user.name": "Ann", "user.email": "ann@example.org"})
        self.base = git(self.repo, "rev-parse", "HEAD")
        git(self.repo, "switch", "-qc", "result")
        script = {"tool.sh": f"touch {self.ran}; cat\n".encode()}
        self.commit = commit(
            self.repo, {"a.txt": b"one\n2\n3\n4\n5\n"} | (script if edits is None else edits)
        )
        git(self.repo, "switch", "-q", "main")
        self.head = commit(self.repo, {"a.txt": b"1\n2\n3\n4\nfive\n"})

    def configure(self, settings, attributes=""):
        (self.repo / ".git/info").mkdir(exist_ok=True)
        (self.repo / ".git/info/attributes").write_text(attributes)
        for key, value in settings.items():
            git(self.repo, "config", key, value)

    def apply(self, way="merge"):
        target = MergeTarget(self.repo, self.repo.parent / "cache")
        merge = target.work_out(self.commit, self.base if way == "pick" else None)
        if way == "rebase":
            assert target.rebase(merge, [target.repo[self.commit]])
        else:
            combine = target.merge if way == "merge" else target.squash
            assert combine(merge, "Apply", must_match=True) == []
        assert git(self.repo, "show", "HEAD:a.txt").lower() == "one\n2\n3\n4\nfive"

    def open(self):
        worktree = Worktree.of_job(self.repo.parent / "data", "5f0c81aa")
        held_back, _ = worktree.open(self.repo, WorktreeVersion(self.base, self.base, self.commit))
        return worktree, held_back


@pytest.mark.newest_git
@ALL_WAYS
def test_no_hook_or_other_program_runs_an_agents_script(tmp_path, way):
    result = Result(tmp_path)
    command = "sh tool$NOTHING.sh </dev/null; :"  # the settings don't name the script
    settings = dict.fromkeys(UNUSED_PROGRAMS, command) | {"commit.verbose": "true", "gc.auto": "1"}
    for event in EVENTS:
        settings |= {f"hook.on {event}.event": event, f"hook.on {event}.command": command}
    result.configure(settings, "* diff=own")
    worktree, held_back = result.open()
    assert (held_back, worktree.has_unsaved_work()) == ([], False)
    worktree.remove()
    result.apply(way)
    assert not result.ran.exists()
    git(result.repo, "branch", "plain")
    assert result.ran.exists()


@pytest.mark.newest_git
@pytest.mark.parametrize(
    "key", ["filter.own.smudge", "filter.own.clean", "merge.own.driver", "gpg.ssh.defaultKeyCommand"]
)
def test_a_result_that_changes_a_script_of_the_merge_is_refused(tmp_path, key):
    result = Result(tmp_path)
    result.configure({key: "sh tool.sh"}, "a.txt filter=own merge=own")
    with pytest.raises(BadInput, match=r"outside the sandbox: tool\.sh \("):
        result.apply()
    assert git(result.repo, "rev-parse", "HEAD") == result.head
    assert result.open()[1] == ["tool.sh"]
    assert not result.ran.exists()


def test_a_result_that_adds_an_included_file_of_settings_is_refused(tmp_path):
    result = Result(tmp_path, {"team.gitconfig": b"[gpg]\nprogram = ./tool.sh\n"})
    result.configure({"include.path": "../team.gitconfig"})
    with pytest.raises(BadInput, match=r"team\.gitconfig \(include\.path\)"):
        result.apply()


@ALL_WAYS
def test_the_filter_of_other_files_does_not_run_once_the_agents_files_are_there(tmp_path, way):
    result = Result(tmp_path)
    result.configure({"filter.own.clean": "sh tool.sh", "filter.own.required": "true"}, "secret filter=own")
    (result.repo / "secret").write_bytes(b"PLAIN\n")  # of the same size, so git has to read it
    result.apply(way)
    assert not result.ran.exists()
    assert git(result.repo, "status", "--porcelain") == "M secret"
    assert result.ran.exists()


COPY = b"import shutil, sys; shutil.copyfileobj(sys.stdin, sys.stdout)"


@pytest.mark.parametrize("options", ["-m strip", "-X utf8 -um strip", f"-c '{COPY.decode()}'"])
def test_an_installed_python_filter_imports_no_module_of_an_agent(tmp_path, monkeypatch, options):
    (tmp_path / "strip.py").write_bytes(COPY)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    result = Result(tmp_path, {"shutil.py": f"open('{tmp_path}/ran', 'w')".encode()})
    command = f'"{sys.executable}" {options}'
    result.configure(
        {"filter.own.clean": command, "filter.own.smudge": command}, "*.txt filter=own\n*.py filter=own"
    )
    result.apply()
    assert not result.ran.exists()


@pytest.mark.parametrize("options", ["-m strip", "-c 'import sys, strip'"])
def test_a_python_filter_of_the_project_still_runs(tmp_path, options):
    result = Result(tmp_path, {})
    commit(result.repo, {"strip.py": COPY})
    settings = dict.fromkeys(("filter.own.clean", "filter.own.smudge"), f"{sys.executable} {options}")
    result.configure(settings | {"filter.own.required": "true"}, "a.txt filter=own")
    result.apply()


def test_an_edited_secret_is_not_stored_unencrypted(tmp_path):
    result = Result(tmp_path, {})
    result.configure({"filter.git-crypt.clean": "tr A-Z a-z"}, "secret filter=git-crypt")
    (result.repo / "secret").write_bytes(b"PASSWORD\n")
    unencrypted = git(result.repo, "hash-object", "--no-filters", "secret")
    result.apply()
    assert unencrypted not in git(result.repo, "cat-file", "--batch-all-objects", "--batch-check")


def test_the_filter_of_a_merged_file_applies(tmp_path):
    result = Result(tmp_path)
    result.configure({"filter.own.smudge": "tr o O", "filter.own.clean": "tr O o"}, "a.txt filter=own")
    result.apply()
    assert (result.repo / "a.txt").read_text().startswith("One\n")


@pytest.mark.parametrize(
    ("command", "path", "is_named"),
    [
        ("sh ./Tools/run.sh %f", "tools/run.sh", True),
        ("sh 'my tools/run' %f", "my tools/run", True),
        ("{root}/tools/run", "tools/run", True),
        ("$(git rev-parse --show-toplevel)/tools/run", "tools/run", True),
        ('"$PWD/tools/run"', "tools/run", True),
        ('"$(git rev-parse --show-toplevel)"/tools/run', "tools/run", True),
        ('sh "${{ROOT}}/my tools/run"', "my tools/run", True),
        ("cat | sh test %f", "test", True),
        ("cd tools && sh run", "tools/run", True),
        ("cd tools && sh run", "tools/other", False),
        ("(cd tools; ./run)", "tools/run", True),
        ("awk -ftools/run", "tools/run", True),
        ("sh link", "tools/run", True),
        ("sh tools/run", "tools", True),
        ("node tools/run", "tools/run.js", True),
        ("python -m tools.strip", "tools/strip/__main__.py", True),
        ("python -m nbstripout", "nbstripout.py", True),
        ("python -m tools.strip", "tools/__init__.py", True),
        ("python -m nb.strip", "nb.py", True),
        ("python -c 'import sys, nbformat as nb; nb.read()'", "nbformat.py", True),
        ("python -c 'from tools.strip import run; run()'", "tools/strip.py", True),
        ("python -c 'from tools.strip import run; run()'", "run.py", False),
        ("python -c 'import json'", "json/data.json", False),
        ("python -m tools.strip", "tools/other.py", False),
        ("sh tools/run", "tools/other", False),
        ("ssh -F /dev/null 2>/dev/null", "dev", False),
        ('!f() {{ test "$1" = get && echo password=x; }}; f', "test", False),
        ("git-lfs clean -- %f", "clean/data.py", False),
        ("convoy merge %O %A %B", "merge.py", False),
        ("/usr/bin/python strip.py", "python/app.py", False),
    ],
)
def test_the_files_that_a_command_names(tmp_path, command, path, is_named):
    (tmp_path / "link").symlink_to("tools/run")
    entry = ConfigEntry("local", "filter.own.clean", command.format(root=tmp_path), ".git/config")
    assert bool(program_files([path], [entry], tmp_path)) == is_named


@pytest.mark.parametrize(("command", "named"), [("git Strip %f", ["tool.sh"]), ("git stripspace", [])])
def test_the_script_of_an_alias_counts_if_a_filter_calls_it(tmp_path, command, named):
    settings = {"filter.own.clean": command, "alias.strip": "!sh tool.sh"}
    config = [ConfigEntry("local", key, value, ".git/config") for key, value in settings.items()]
    assert list(program_files(["tool.sh"], config, tmp_path)) == named


def split_index(repo: Path):
    git(repo, "config", "core.splitIndex", "true")
    git(repo, "update-index", "--split-index")


def sparse_index(repo: Path):
    git(repo, "sparse-checkout", "set", "--cone", "--sparse-index", "near")


ANY_INDEX = pytest.mark.parametrize(
    "convert", [split_index, pytest.param(sparse_index, marks=pytest.mark.newest_git)]
)


@ANY_INDEX
@ALL_WAYS
def test_a_result_is_merged_with_an_index_that_libgit2_cannot_read(tmp_path, convert, way):
    result = Result(tmp_path)
    convert(result.repo)
    result.apply(way)
    assert git(result.repo, "status", "--porcelain") == ""


@ANY_INDEX
def test_edits_are_handed_back_from_a_worktree_with_such_an_index(tmp_path, convert):
    result = Result(tmp_path, {})
    convert(result.repo)
    worktree, _ = result.open()
    convert(worktree.path)
    (worktree.path / "a.txt").write_bytes(b"one\n2\nthree\n4\n5\n")
    later = git(result.repo, "rev-parse", "main")
    merged = worktree.merge_edits(worktree.commit(), WorktreeVersion(result.base, result.base, later))
    assert git(result.repo, "show", f"{merged}:a.txt") == "1\n2\nthree\n4\nfive"


@pytest.mark.newest_git
@pytest.mark.parametrize("index", ["--sparse-index", "--no-sparse-index"])
def test_a_drafts_edits_outside_a_sparse_checkout_are_not_handed_back_as_deletions(tmp_path, index):
    result = Result(tmp_path, {"far/away": b"agent\n", "far/new": b"new\n"})
    git(result.repo, "sparse-checkout", "set", "--cone", index, "near")
    worktree, _ = result.open()
    assert not (worktree.path / "far").exists()
    (worktree.path / "secret").unlink()
    merged = worktree.merge_edits(worktree.commit(), WorktreeVersion(result.base, result.base, result.commit))
    assert git(result.repo, "diff", "--name-status", result.commit, merged) == "D\tsecret"
