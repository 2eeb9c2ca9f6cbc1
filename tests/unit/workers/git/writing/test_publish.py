"""Branches by plumbing, and what must never be touched, moved or executed."""

import asyncio
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.proposals import Void
from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.consumers.git_worker import publish_changes
from codeconvoy.workers.git import source
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.source import Remote
from codeconvoy.workers.git.trailers import MAX_SUBJECT, Trailers, message, parse, with_digest
from codeconvoy.workers.git.writing.publish import check_branch, move_branch
from codeconvoy.workers.machine import disk_space
from codeconvoy.workers.snapshots.snapshots import Snapshots
from tests.support.samples.git_repos import commit, git, repository, tree_of
from tests.support.worlds.git_world import GitWorld

FILES = {"a.py": b"a\n", "docs/b.py": b"b\n", "docs/deep/c.py": b"c\n"}


@pytest.fixture
def repo(tmp_path: Path) -> Path:
    return repository(tmp_path / "repo", FILES)


@pytest.fixture
def world(repo: Path) -> GitWorld:
    world = GitWorld(repo)
    world.imported("*.py")
    return world


def contents(repo: Path, ref: str = "out") -> dict[str, bytes]:
    return {path: content for path, (_, content) in tree_of(repo, ref).items()}


# Files ------------------------------------------------------------------------------------------------


def test_odd_bytes_and_modes_survive(repo: Path, world: GitWorld) -> None:
    odd = {
        "crlf": b"a\r\nb\r\n",
        "bom": b"\xef\xbb\xbfa\n",
        "latin": b"\xe9\xff\n",
        "empty": b"",
        "no-end": b"a",
        "new/nested/très/x": b"x",
        'quo"te': b"q\n",
    }
    git(repo, "config", "core.autocrlf", "true")
    (repo / ".git" / "info").mkdir()
    (repo / ".git" / "info" / "attributes").write_text("* text eol=lf\n")
    world.edit(odd)
    world.edit({"run.sh": b"#!\n", "a.py": b"a\n"}, mode=Mode.EXECUTABLE)
    world.edit({"link": b"a.py"}, mode=Mode.SYMLINK)
    world.publish()
    assert contents(repo) == {**FILES, **odd, "run.sh": b"#!\n", "link": b"a.py"}
    modes = {path: mode for path, (mode, _) in tree_of(repo, "out").items() if mode != "100644"}
    assert modes == {"run.sh": "100755", "a.py": "100755", "link": "120000"}
    git(repo, "fsck", "--strict")


def test_a_commit_of_an_agent_that_says_nothing_counts_its_files(repo: Path, world: GitWorld) -> None:
    world.edit({"a.py": b"1\n"}, summary="")
    world.edit({"a.py": b"2\n", "b.py": b"2\n", "c.py": b"2\n"}, summary="")
    world.publish()
    assert git(repo, "log", "-2", "--format=%s", "out").splitlines() == [
        "generator: change a.py and 2 more",
        "generator: change a.py",
    ]


@pytest.mark.extended
def test_directories_go_with_their_last_file_and_files_become_directories(
    repo: Path, world: GitWorld
) -> None:
    world.edit({"docs/deep/c.py": None, "docs/b.py": None, "docs": b"d", "a.py": None, "a.py/x": b"x"})
    world.publish()
    assert contents(repo) == {"docs": b"d", "a.py/x": b"x"}
    world.edit({"docs": None, "a.py/x": None})
    world.publish()
    assert contents(repo) == {}


def test_a_repository_that_can_t_be_written_is_tried_again(repo: Path, world: GitWorld) -> None:
    world.edit({"a.py": b"1\n"})
    pack = repo / ".git" / "objects" / "pack"
    pack.rmdir()
    pack.write_text("in the way")
    payload, answer = world.do(PublishWork())
    assert isinstance(payload, Void)
    assert answer.is_retryable
    assert "can't be written" in payload.reason


# Branches ---------------------------------------------------------------------------------------------


def bare(repo: Path) -> Path:
    target = repo.parent / "bare.git"
    git(repo, "clone", "--quiet", "--bare", ".", str(target))
    git(target, "branch", "out")
    return target


def in_a_linked_work_tree_of_a_bare_one(repo: Path) -> Path:
    target = bare(repo)
    git(target, "worktree", "add", "--quiet", str(repo.parent / "linked"), "out")
    return target


def in_a_work_tree_beside_a_bare_one(repo: Path) -> Path:
    """As people keep their dotfiles."""
    target = bare(repo)
    git(target, "symbolic-ref", "HEAD", "refs/heads/out")
    (repo.parent / "home").mkdir()
    git(target, f"--work-tree={repo.parent / 'home'}", "checkout", "--quiet", "--force", "out")
    return target


def in_the_repository(repo: Path) -> Path:
    git(repo, "checkout", "--quiet", "-b", "out")
    return repo


def in_a_linked_work_tree(repo: Path) -> Path:
    git(repo, "worktree", "add", "--quiet", "-b", "out", str(repo.parent / "linked"))
    return repo


def in_the_linked_work_tree_that_is_named(repo: Path) -> Path:
    return in_a_linked_work_tree(repo).parent / "linked"


def in_the_main_one_of_the_work_tree_that_is_named(repo: Path) -> Path:
    git(repo, "worktree", "add", "--quiet", "-b", "side", str(repo.parent / "linked"))
    return in_the_repository(repo).parent / "linked"


def before_its_first_commit(repo: Path) -> Path:
    git(repo, "symbolic-ref", "HEAD", "refs/heads/out")
    return repo


def under_another_name(repo: Path) -> Path:
    git(repo, "symbolic-ref", "refs/heads/out", "refs/heads/main")
    return repo


def while_it_is_rebased(repo: Path) -> Path:
    git(repo, "checkout", "--quiet", "-b", "out")
    commit(repo, {"a.py": b"out\n"})
    git(repo, "checkout", "--quiet", "main")
    commit(repo, {"m.py": b"main\n"})
    identity = ("-c", "user.name=Ann", "-c", "user.email=ann@example.org")
    stopped = ["git", *identity, "rebase", "--exec", "false", "main", "out"]
    subprocess.run(stopped, cwd=repo, capture_output=True, check=False)
    return repo


def while_it_is_bisected(repo: Path) -> Path:
    git(repo, "checkout", "--quiet", "-b", "out")
    first, *_, last = (commit(repo, {"a.py": b"%d\n" % number}) for number in range(4))
    git(repo, "bisect", "start", last, first)
    return repo


@pytest.mark.parametrize(
    "checked_out",
    [
        in_a_linked_work_tree_of_a_bare_one,
        in_a_work_tree_beside_a_bare_one,
        in_the_repository,
        in_a_linked_work_tree,
        in_the_linked_work_tree_that_is_named,
        in_the_main_one_of_the_work_tree_that_is_named,
        before_its_first_commit,
        under_another_name,
        while_it_is_rebased,
        while_it_is_bisected,
    ],
)
def test_a_branch_is_never_moved_however_it_is_checked_out(
    repo: Path, checked_out: Callable[[Path], Path]
) -> None:
    place = checked_out(repo)
    before = git(place, "for-each-ref")
    refusal = GitWorld(place).open("*.py")
    assert isinstance(refusal, Void)
    assert "'out' is checked out in" in refusal.reason
    # Somebody may check it out while the job runs, too.
    world = GitWorld(place, branch="free")
    world.imported("*.py")
    world.edit({"new.py": b"1\n"})
    world.log.workspace = replace(
        world.log.workspace,
        base=replace(world.log.workspace.base, branch="out"),  # type: ignore[type-var]
    )
    assert "'out' is checked out in" in world.refused(PublishWork())
    assert git(place, "for-each-ref") == before


@pytest.mark.extended
@pytest.mark.parametrize("is_linked", [False, True])
def test_another_branch_than_the_one_that_is_checked_out_moves(repo: Path, is_linked: bool) -> None:
    place = bare(repo)
    git(place, "worktree", "add", "--quiet", "-b", "side", str(repo.parent / "linked"))
    world = GitWorld(repo.parent / "linked" if is_linked else place)
    world.imported("*.py")
    world.edit({"a.py": b"1\n"})
    world.publish()
    assert contents(place)["a.py"] == b"1\n"
    world = GitWorld(place, branch="main", name="second")
    world.imported("*.py")
    world.edit({"a.py": b"2\n"})
    world.publish()
    assert contents(place, "main")["a.py"] == b"2\n", "nobody works on a bare repository's HEAD"


@pytest.mark.parametrize("is_new", [False, True])
def test_a_branch_that_moves_meanwhile_is_looked_at_again(
    repo: Path, world: GitWorld, monkeypatch: pytest.MonkeyPatch, is_new: bool
) -> None:
    if not is_new:
        git(repo, "branch", "out")
    world.edit({"a.py": b"1\n"})
    moved: list[str] = []

    def after_somebody(*arguments: object) -> bool:
        if not moved:
            git(repo, "checkout", "--quiet", "-B", "out")
            moved.append(commit(repo, {"z": b"z\n"}))
            git(repo, "checkout", "--quiet", "main")
        return move_branch(*arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(publish_changes, "move_branch", after_somebody)
    world.publish()
    assert contents(repo) == {**FILES, "a.py": b"1\n", "z": b"z\n"}
    git(repo, "merge-base", "--is-ancestor", moved[0], "out")


def test_a_deleted_branch_comes_back_though_nothing_is_new(repo: Path, world: GitWorld) -> None:
    world.edit({"a.py": b"1\n"})
    published = world.publish()
    git(repo, "branch", "--delete", "--force", "out")
    assert world.publish() == published
    assert git(repo, "rev-parse", "out") == published.commit


@pytest.mark.parametrize("is_packed", [False, True])
@pytest.mark.parametrize(("there", "branch"), [("out/5f0c", "out"), ("out", "out/deep/name"), ("convoy", "")])
def test_a_branch_that_git_can_t_hold_beside_another_is_refused(
    repo: Path, there: str, branch: str, is_packed: bool
) -> None:
    world = GitWorld(repo, branch=branch)
    world.imported("*.py")
    world.edit({"a.py": b"1\n"})
    git(repo, "branch", there)
    if is_packed:
        git(repo, "pack-refs", "--all")
    assert "can't be written" in world.refused(PublishWork())
    refusal = GitWorld(repo, branch=branch).open("*.py")
    assert isinstance(refusal, Void)
    assert f"{there!r} exists" in refusal.reason


@pytest.mark.parametrize(
    "name", ["", "-x", "a..b", "a b", "a~1", "HEAD", "a.lock", "/a", "a/", "a@{b", "x" * 300, "refs/heads/a"]
)
def test_what_is_no_branch_name(name: str) -> None:
    with pytest.raises(BadInput):
        check_branch(name)


# Nothing of the target runs ---------------------------------------------------------------------------

HOOKS = (
    *("pre-commit", "commit-msg", "post-commit", "post-checkout", "reference-transaction", "update"),
    *("pre-receive", "post-receive", "post-update", "pre-push", "fsmonitor-watchman", "post-index-change"),
)


def plant(repo: Path, proof: Path) -> None:
    """Everything of a repository that git would run, each leaving a proof that it was."""
    hooks = repo / ".git" / "hooks"
    hooks.mkdir(exist_ok=True)
    for name in HOOKS:
        (hooks / name).write_text(f"#!/bin/sh\necho $0 >> {proof}\n")
        (hooks / name).chmod(0o755)
    git(repo, "config", "core.fsmonitor", str(hooks / "fsmonitor-watchman"))
    for key in ("core.sshCommand", "filter.bad.clean", "filter.bad.smudge", "filter.bad.process"):
        git(repo, "config", key, str(hooks / "update"))
    git(repo, "config", "uploadpack.packObjectsHook", str(hooks / "update"))
    (hooks.parent / "info").mkdir(exist_ok=True)
    (hooks.parent / "info" / "attributes").write_text("* filter=bad\n")


@pytest.mark.parametrize("is_url", [False, True])
def test_nothing_of_the_target_is_executed(repo: Path, tmp_path: Path, is_url: bool) -> None:
    proof = tmp_path / "proof"
    commit(repo, {".gitattributes": b"*.bad filter=bad\n", "x.bad": b"x\n"})
    plant(repo, proof)
    world = GitWorld(repo)
    world.repository = f"file://{repo}" if is_url else str(repo)
    assert [skip.path for skip in world.imported("*").skipped] == ["x.bad"]
    world.edit({"a.py": b"1\n"})
    world.publish()
    world.edit({"new.bad": b"new\n"})  # what people have committed is taken, also at another path
    world.refused(PublishWork())
    assert not proof.exists()
    assert contents(repo)["a.py"] == b"1\n"
    assert (repo / "a.py").read_bytes() == b"a\n"
    # The trap works: an ordinary git command falls into it.
    git(repo, "branch", "trap")
    assert proof.exists()


# Remotes ----------------------------------------------------------------------------------------------


@pytest.fixture
def remote(repo: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A bare repository that is reached as a URL would be."""
    git(repo, "clone", "--quiet", "--bare", ".", str(tmp_path / "remote.git"))
    monkeypatch.setattr(source, "locate", lambda repository: Remote(repository))
    return tmp_path / "remote.git"


def over_there(remote: Path) -> GitWorld:
    world = GitWorld(remote)
    world.repository = f"file://{remote}"
    world.imported("*.py")
    return world


@pytest.mark.extended
def test_a_url_is_pushed_to_and_what_people_push_is_taken_in(remote: Path, repo: Path) -> None:
    world = over_there(remote)
    world.edit({"a.py": b"1\n"})
    first = world.publish()
    assert git(remote, "rev-parse", "out") == first.commit
    git(repo, "fetch", "--quiet", str(remote), "out")
    git(repo, "checkout", "--quiet", "FETCH_HEAD")
    theirs = commit(repo, {"z": b"z\n"})
    git(repo, "push", "--quiet", str(remote), "HEAD:out")
    shutil.rmtree(world.cache)  # another machine's worker
    world.edit({"a.py": b"2\n"})
    world.publish()
    assert contents(remote) == {**FILES, "a.py": b"2\n", "z": b"z\n"}
    git(remote, "merge-base", "--is-ancestor", theirs, "out")


@pytest.mark.extended
def test_a_commit_that_its_author_has_amended_is_still_there_for_other_machines(
    remote: Path, repo: Path, tmp_path: Path
) -> None:
    world = over_there(remote)
    theirs = commit(repo, {"z": b"z\n"})
    git(repo, "push", "--quiet", str(remote), "HEAD:main")
    world.imported("*.py")
    git(repo, "commit", "--quiet", "--amend", "-m", "better")
    git(repo, "push", "--quiet", "--force", str(remote), "HEAD:main")
    tree = asyncio.run(Snapshots(FileReader(world.log, tmp_path / "second")).read("w", 1))
    assert tree.contents.read(tree.files["z"].blob) == b"z\n"
    shutil.rmtree(world.cache)
    world.edit({"a.py": b"1\n"})
    world.publish()
    assert contents(remote) == {**FILES, "a.py": b"1\n", "z": b"z\n"}
    git(remote, "merge-base", "--is-ancestor", theirs, "out")


def test_a_commit_that_is_lost_is_named(repo: Path, world: GitWorld) -> None:
    theirs = commit(repo, {"z": b"z\n"})
    world.imported("*.py")
    git(repo, "reset", "--quiet", "--hard", "HEAD~1")
    git(repo, "reflog", "expire", "--expire=now", "--all")
    git(repo, "gc", "--quiet", "--prune=now")
    shutil.rmtree(world.cache)
    assert f"commit {theirs[:12]}, which change 1 has taken in, is gone" in world.refused(PublishWork())


@pytest.mark.extended
def test_a_url_s_branch_that_moves_meanwhile_is_looked_at_again(
    remote: Path, repo: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = over_there(remote)
    world.edit({"a.py": b"1\n"})

    def after_somebody(*arguments: object) -> bool:
        if "z" not in world.files():
            commit(repo, {"z": b"z\n"})
            git(repo, "push", "--quiet", str(remote), "HEAD:refs/heads/out")
        return move_branch(*arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(publish_changes, "move_branch", after_somebody)
    world.publish()
    assert contents(remote) == {**FILES, "a.py": b"1\n", "z": b"z\n"}


@pytest.mark.extended
def test_a_remote_that_refuses_is_named(remote: Path) -> None:
    world = over_there(remote)
    (remote / "hooks").mkdir(exist_ok=True)
    (remote / "hooks" / "pre-receive").write_text("#!/bin/sh\necho not today; exit 1\n")
    (remote / "hooks" / "pre-receive").chmod(0o755)
    world.edit({"a.py": b"1\n"})
    assert "pre-receive hook declined" in world.refused(PublishWork())


@pytest.mark.extended
def test_a_refused_workflow_is_pushed_again_only_with_a_newer_base(remote: Path, repo: Path) -> None:
    world = over_there(remote)
    (remote / "hooks").mkdir(exist_ok=True)
    (remote / "hooks" / "pre-receive").write_text(
        "#!/bin/sh\nread old new ref; git cat-file -e $new:ci.yml && exit\n"
        "echo refusing to allow an app to create or update workflow; exit 1\n"
    )
    (remote / "hooks" / "pre-receive").chmod(0o755)
    world.edit({"a.py": b"1\n"})
    work = PublishWork(pull_request=PullRequestSpec())
    reason = world.refused(work)
    assert "scope `workflow`" in reason
    assert str(world.cache) not in reason
    commit(repo, {"ci.yml": b"new\n"})
    git(repo, "push", "--quiet", str(remote), "main")
    world.do(work)
    assert contents(remote) == {**FILES, "a.py": b"1\n", "ci.yml": b"new\n"}


def test_a_full_disk_is_no_fault_of_the_repository(
    world: GitWorld, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.edit({"a.py": b"1\n"})
    fake = tmp_path / "git"
    fake.write_text(
        "#!/bin/sh\necho 'error: unable to write symref for HEAD: No space left on device' >&2; exit 128"
    )
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert not world.refused(PublishWork()).startswith("worker's machine"), "words decide nothing"
    fake.write_text("#!/bin/sh\nexit 128")
    monkeypatch.setattr(disk_space, "TemporaryFile", lambda dir: Path("/dev/full").open("wb"))  # noqa: SIM115
    assert world.refused(PublishWork()).startswith("worker's machine: No space left on device. Free some")


# Messages ---------------------------------------------------------------------------------------------


def test_trailers_come_back_from_a_message() -> None:
    trailers = Trailers("w", 12, "job", "task", "agent 1\nConvoy-Change: 13", "generator", "three_way")
    text = message("generator: several\n\nlines " + "x" * 300, trailers, is_short=False)
    found = parse(text)
    assert found is not None
    assert (found.workspace, found.change, found.agent) == ("w", 12, "agent 1 Convoy-Change: 13")
    assert (found.job, found.task, found.role, found.merged_by) == ("job", "task", "generator", "three_way")
    assert len(text.splitlines()[0]) == MAX_SUBJECT


def test_the_short_trailer_holds_all_that_is_read_from_git() -> None:
    includes = ((3, ()), (4, (1, 2)))
    text = message("s", Trailers("w", 4, "", "0db33d96-1", "ann", "human", includes=includes, base="ab" * 20))
    assert text == "s\n\nConvoy: w 4:0db33d96 by=human includes=3,4=1+2 base=abababababab\n"
    assert parse(text) == Trailers("w", 4, task="0db33d96", role="human", includes=includes, base="ab" * 6)
    assert "by=" not in message("s", Trailers("w", 4, "job", "task", "ann", "human"))


def test_an_old_log_gives_the_message_of_its_release() -> None:
    named = Trailers(
        "w", 4, "job", "0db33d96-1", "ann", "coder", "three_way", "passed", ((3, ()), (4, (1, 2))), "ab"
    )
    skipped = CheckFinding(kind=FindingKind.SKIPPED, name="t", reason="slow")
    text = message("s", named, "", ["R <r>"], [skipped], is_short=False)
    assert with_digest(text, "t", ["p"]) == (
        "s\n\nReviewed-by: R <r>\nConvoy-Workspace: w\nConvoy-Change: 4\nConvoy-Job: job\n"
        "Convoy-Task: 0db33d96-1\nConvoy-Agent: ann\nConvoy-Role: coder\nConvoy-Merged-By: three_way\n"
        "Convoy-Check: passed\nConvoy-Base: ab\nConvoy-Includes: 3 4=1+2\nConvoy-Weakened: skipped: t\n"
        "Convoy-Weakened-Reason: slow\nConvoy-Digest: 43ab5b469811\n"
    )
    assert parse(text) == named


def test_a_short_trailer_that_an_agent_imitates_does_not_hide_the_long_ones() -> None:
    text = message(
        "s", Trailers("w", 4, "job", "task"), "Convoy: other 1:t digest=1\nConvoy: 2:t", is_short=False
    )
    assert parse(text) == Trailers("w", 4, "job", "task")


@pytest.mark.parametrize(
    "text",
    [
        "",
        "subject",
        "s\n\nConvoy-Change: ",
        "s\n\nConvoy-Change: x",
        "s\n\nConvoy-Change: 1\n\nmore",
        "s\n\nConvoy-Change: 1\nConvoy-Change: 2",
        "s\n\nConvoy: 1:0db33d96",
        "s\n\nConvoy: 1:0db33d96 2:0db33d96",
        "s\n\nConvoy: w 1:0db33d96\n\nmore",
        f"all of it\n\n{message('s', Trailers('w', 1))}\n{message('s', Trailers('w', 2))}",
    ],
)
def test_a_message_of_a_person_names_no_change(text: str) -> None:
    assert parse(text) is None


def test_environment_variables_don_t_lead_elsewhere(
    repo: Path, world: GitWorld, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("GIT_DIR", str(tmp_path / "elsewhere"))
    world.edit({"a.py": b"1\n"})
    world.publish()
    monkeypatch.delenv("GIT_DIR")
    assert contents(repo)["a.py"] == b"1\n"
    assert "elsewhere" not in os.listdir(tmp_path)


def test_publishing_reads_no_change_that_is_published(repo, world):
    world.edit({"a.py": b"1\n"})
    world.publish()
    world.log.landed[0] = None
    world.edit({"a.py": b"2\n"})
    commit(repo, {"new.py": b"n\n"})
    world.publish()
    assert contents(repo) == {**FILES, "a.py": b"2\n", "new.py": b"n\n"}
