"""A job is refused by field, reason and remedy before anything is submitted; or shown as it will be."""

import asyncio
import json
from contextlib import nullcontext
from pathlib import Path
from typing import cast
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace
from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.send_request import ANSWER_SECONDS
from codeconvoy.orchestrator.actions.submit import preview, submit
from codeconvoy.orchestrator.client import control
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.orchestrator.ui.cli.commands.run import submit_job
from codeconvoy.orchestrator.ui.cli.common import Output
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.workers.roles.registry import load_roles
from tests.support.models.scripted_provider import virtually
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.job_world import JobWorld
from tests.support.worlds.memory_fleet import MemoryFleet, replacing

ROLES = load_roles()
EDITS = "pipeline: {generate: [isort, tidy], review: [], test: []}\n"


@pytest.fixture
def place(tmp_path: Path) -> Path:
    files = {
        "a.py": b"a = 1\n",
        "pkg/b.py": b"b = 1\n",
        "big.py": b"#" * (MAX_PROPOSAL_BYTES + 1),
        "binary.py": b"\x00\x01",
    }
    repo = repository(tmp_path / "repo", files)
    (repo / "link.py").symlink_to("a.py")
    (tmp_path / "empty").mkdir()
    return tmp_path


def write(place: Path, text: str) -> Path:
    path = place / "job.yaml"
    path.write_text(text)
    return path


def test_the_plan_is_files_times_roles_with_what_is_skipped(place: Path) -> None:
    job = write(place, f"repository: repo\ngoal: g\nfiles: ['**/*.py']\n{EDITS}")
    looked = preview(load(job), ROLES, place / "cache")
    assert looked.files == ("a.py", "pkg/b.py")
    assert {skip.path for skip in looked.skipped} == {"big.py", "binary.py"}
    assert [(task.path, task.role) for task in looked.tasks] == [
        (path, role) for path in looked.files for role in ("isort", "tidy")
    ]
    assert looked.spec.repository == str(place / "repo")
    assert looked.spec.workspace.startswith("repo-head-")


def test_explicit_tasks_and_files_that_are_not_there_yet(place: Path) -> None:
    job = write(
        place,
        "repository: repo\ngoal: g\ntasks:\n- {role: isort, path: a.py}\n- {role: tidy, path: new/c.py}\n"
        + EDITS,
    )
    looked = preview(load(job), ROLES, place / "cache")
    assert [(task.path, task.role) for task in looked.tasks] == [("a.py", "isort"), ("new/c.py", "tidy")]
    assert looked.absent == ("new/c.py",)


@pytest.mark.parametrize(
    ("text", "field", "reason"),
    [
        ("repository: nowhere\ngoal: g\nfiles: ['*.py']\n", "repository", "nowhere"),
        ("repository: empty\ngoal: g\nfiles: ['*.py']\n", "repository", "empty"),
        ("repository: repo\nref: v9\ngoal: g\nfiles: ['*.py']\n", "ref", "v9"),
        ("repository: repo\ngoal: g\nfiles: ['*.rs']\n", "files[0]", ""),
        ("repository: repo\ngoal: g\nfiles: ['big.py']\n", "", "big.py"),
        ("repository: repo\ngoal: g\nfiles: ['binary.py']\n", "", "binary.py"),
        ("repository: repo\ngoal: g\ntasks: [{role: isort, path: ../x}]\n", "tasks[0].path", ""),
        (
            "repository: repo\ngoal: g\ntasks: [{role: isort, path: a.py}, {role: tidy, path: big.py}]\n",
            "tasks[1].path",
            "big.py",
        ),
        (
            "repository: repo\ngoal: g\ntasks: [{role: isort, path: a.py, reads: [pkg/b.py, binary.py]}]\n",
            "tasks[0].reads[1]",
            "binary.py",
        ),
        ("repository: repo\ngoal: g\nfiles: ['*.py']\nstrategies: [magic]\n", "strategies[0]", "magic"),
        ("repository: [\n", "job", "YAML"),
    ],
)
def test_what_can_not_be_done_is_refused(place: Path, text: str, field: str, reason: str) -> None:
    if "pipeline" not in text and text.startswith("repository: r"):
        text += EDITS
    with pytest.raises(BadInput) as caught:
        preview(load(write(place, text)), ROLES, place / "cache")
    assert caught.value.field.startswith(field)
    assert reason in str(caught.value)
    assert caught.value.remedy


# The branch ---------------------------------------------------------------------------------------


def branched(place: Path, branch: str) -> Path:
    named = f"branch: {branch}\n" if branch else ""
    return write(place, f"repository: repo\ngoal: g\nfiles: [a.py]\n{named}{EDITS}")


def refusal(place: Path, branch: str) -> BadInput:
    with pytest.raises(BadInput) as caught:
        preview(load(branched(place, branch)), ROLES, place / "cache")
    assert caught.value.field == "branch"
    assert caught.value.remedy
    return caught.value


def test_a_branch_that_can_t_be_written_is_refused(place: Path) -> None:
    git(place / "repo", "worktree", "add", "-q", "-b", "side", str(place / "linked"))
    for branch, tree in (("main", "repo"), ("side", "linked")):
        assert refusal(place, branch).reason == f"{branch!r} is checked out in {place / tree}"
    git(place / "repo", "branch", "convoy")
    assert "'convoy' exists" in refusal(place, "").reason


def test_a_branch_that_can_take_the_result_is_no_problem(place: Path) -> None:
    repo = place / "repo"
    git(repo, "branch", "behind")
    commit(repo, {"a.py": b"more\n"})
    git(repo, "branch", "level")
    for branch in ("", "new", "convoy/new", "behind", "level"):
        assert preview(load(branched(place, branch)), ROLES, place / "cache").spec.branch == branch


# What is no repository of ours --------------------------------------------------------------------


def test_a_repository_of_sha_256_objects_is_refused(place: Path) -> None:
    new = place / "new"
    new.mkdir()
    git(new, "init", "--quiet", "--object-format=sha256")
    (new / "inner").mkdir()
    for where in ("new", "new/inner"):
        with pytest.raises(BadInput, match="SHA-256, which can't be read") as caught:
            preview(
                load(write(place, f"repository: {where}\ngoal: g\nfiles: ['*']\n{EDITS}")), ROLES, place / "c"
            )
        assert caught.value.field == "repository"


def test_who_names_a_directory_in_a_repository_is_told_its_root(place: Path) -> None:
    job = write(place, f"repository: repo/pkg\ngoal: g\nfiles: ['*']\n{EDITS}")
    with pytest.raises(BadInput, match="is not a git repository") as caught:
        preview(load(job), ROLES, place / "cache")
    assert caught.value.remedy == f"Name the root of the repository around it ({place / 'repo'})"


@pytest.mark.extended
def test_a_job_waits_for_a_fleet_that_is_just_starting(tmp_path: Path) -> None:
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n"})
    spec = JobSpec(
        repository=str(repo),
        goal="Count",
        files=("*.txt",),
        pipeline=Pipeline(generate=("ones",), review=(), test=()),
    )

    async def run() -> None:
        memory = MemoryFleet({"ones": replacing(b"one", b"1")}, tmp_path / "cache")
        fleet = cast(Fleet, memory)
        topics = {one.name: one.config for one in memory.topics.settings(())}
        await memory.bus.create_topics(topics, memory.topics.partitions)
        with pytest.raises(Unavailable, match=r"no answer .* `convoy orchestrator` runs"):
            await submit(fleet, spec)
        submitting = asyncio.create_task(submit(fleet, spec, is_starting=True))
        await asyncio.sleep(ANSWER_SECONDS + 1)
        async with memory.running():
            assert (await memory.end_of(await submitting)).status is JobStatus.SUCCEEDED

    virtually(run)


@pytest.mark.extended
@pytest.mark.parametrize("chosen", ["", "later"])
def test_the_json_of_a_submission_always_names_a_workspace(place, monkeypatch, capsys, chosen):
    file = place / "job.yaml"
    file.write_text(f"repository: repo\ngoal: tidy\nfiles: [a.py]\n{EDITS}")
    monkeypatch.setattr(control, "has_standing_fleet", lambda settings: True)
    monkeypatch.setattr(control, "fleet_for_job", lambda *_, **how: nullcontext(FleetKind.STANDING))
    monkeypatch.setattr(control.JobControl, "detach", lambda *_: ("id", chosen))
    submit_job(file, output=Output.JSON)
    printed = json.loads(capsys.readouterr().out)
    assert printed["workspace"].startswith(chosen or "repo-head-")
    assert printed["workspace_is_final"] is bool(chosen)


@pytest.mark.parametrize("state", ["queued", "running", "unreadable"])
def test_a_detached_job_reports_that_it_is_queued(monkeypatch, state):
    spec = JobSpec(repository="/shop", goal="Count", files=("*.txt",))
    job = JobWorld(spec).state
    job = replace(job, membership=job.membership.updated(is_waiting=state == "queued"))
    fleet = Mock()
    fleet.jobs().job = AsyncMock(side_effect=[None, RedisError() if state == "unreadable" else job])
    monkeypatch.setattr(control.JobControl, "_connect", lambda *_, **how: nullcontext(fleet))
    monkeypatch.setattr(control.JobControl, "keep_fleet", Mock())
    notes = []
    attended = control.AttendedJob(FleetKind.STANDING, None, AsyncMock(return_value="id"))
    assert control.JobControl(Settings(), notes.append).detach(attended) == ("id", "")
    assert ("CONVOY_MAX_OPEN_JOBS" in str(notes)) is (state == "queued")
