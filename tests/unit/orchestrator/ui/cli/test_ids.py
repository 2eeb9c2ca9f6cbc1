"""What a command takes for "the latest", "the only one" or "now": what is left out, never what is empty."""

import asyncio

import pytest
import typer.main

from codeconvoy.orchestrator.ui.cli import make_app
from codeconvoy.orchestrator.views.lookup import (
    ANY_GOAL,
    UNDECIDED,
    UNFINISHED,
    TaskDefault,
    default_recipient,
    find_job,
    find_task,
)
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Asked
from tests.support.fakes.jobs import projection_of
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def projection(ids, *newer):
    """A projection that holds jobs with these ids, the latest first."""
    jobs = [JobState(job_id=each, facts=1, submitted_at=-age) for age, each in enumerate(ids, 1)]
    return asyncio.run(projection_of(*jobs, *newer))


def find(wanted: str | None, *ids: str) -> str:
    return asyncio.run(find_job(projection(ids), wanted)).job_id


def run(*arguments: str) -> None:
    typer.main.get_command(make_app()).main(list(arguments), "convoy", standalone_mode=False)


@pytest.fixture(autouse=True)
def no_fleet(monkeypatch: pytest.MonkeyPatch, tmp_path: object) -> None:
    for name in ("KAFKA", "REDIS", "DATA", "ROLES", "PARTITIONS"):
        monkeypatch.delenv(f"CONVOY_{name}", raising=False)
    monkeypatch.chdir(str(tmp_path))


@pytest.mark.parametrize(
    ("command", "field"),
    [
        (("cancel",), "job"),
        (("watch",), "job"),
        (("task", "show"), "TASK"),
        (("forget", "--yes"), "WORKSPACE"),
        (("worker", "git", "--instance"), "--instance"),
        (("projector", "--instance"), "--instance"),
        (("state", "a.py", "-w"), "--workspace"),
        (("state", "a.py", "--at"), "--at"),
        (("log", "a.py", "-w"), "--workspace"),
        (("why", "a.py:1", "-w"), "--workspace"),
        (("why", "a.py:1", "--at"), "--at"),
        (("undo",), "job"),
        (("conflicts", "show"), "CONFLICT"),
        (("conflicts", "resolve", "--take", "ours"), "CONFLICT"),
    ],
)
@pytest.mark.parametrize("empty", ["", " "])
def test_an_empty_id_is_refused_and_never_taken_for_the_default(
    command: tuple[str, ...], field: str, empty: str
) -> None:
    with pytest.raises(BadInput) as caught:
        run(*command, empty)
    assert (caught.value.field, caught.value.reason) == (field, "it is empty")
    assert caught.value.remedy


@pytest.mark.parametrize(
    "command",
    [
        "watch",
        "audit",
        "state a.py",
        "log a.py",
        "why a.py:1",
        "cancel",
        "tell hello",
        "answer yes",
        "retry",
        "undo",
        "diff",
        "apply",
        "approve",
        "reject",
        "task show",
        "task rescue",
        "conflicts show",
    ],
)
def test_what_is_left_out_has_its_default(command: str) -> None:
    with pytest.raises(Unavailable, match="no broker is set"):
        run(*command.split())


def test_no_id_is_the_latest_job_and_an_empty_one_is_none() -> None:
    assert find(None, "b1", "a1") == "b1"
    assert find("a", "b1", "a1") == "a1"
    with pytest.raises(BadInput, match="it is empty"):
        find("", "b1")
    with pytest.raises(BadInput, match="there is no job yet"):
        find(None)
    with pytest.raises(BadInput, match="2 ids begin with"):
        find("a", "a1", "a2")


def test_no_id_is_the_only_task_of_the_latest_job_that_fits() -> None:
    goals = tuple(TaskSpec(role="codex", goal=goal) for goal in ("Add paging", "Rename TAX"))
    world = JobWorld(spec(files=(), tasks=goals, pipeline=EDITS_ONLY))
    world.imports()
    _, rename = world.waiting()
    world.void(rename)
    jobs = projection(["older"], world.state)

    def found(default: TaskDefault) -> str:
        return asyncio.run(find_task(jobs, None, default))[1].task.task_id

    assert found(UNFINISHED) == rename.task_id
    with pytest.raises(BadInput, match=rf"2 tasks with a goal.*{rename.task_id[:8]} \(Rename TAX\)"):
        found(ANY_GOAL)
    with pytest.raises(BadInput, match="no task with a split vote"):
        found(UNDECIDED)


def test_a_message_without_an_id_goes_to_the_latest_job_unless_it_is_an_id() -> None:
    def recipient(world: JobWorld, text: str, *, is_answer: bool = False) -> str:
        jobs = projection(["older"], world.state)
        return asyncio.run(default_recipient(jobs, text, is_answer=is_answer))

    goals = tuple(TaskSpec(role="codex", goal="Do it", id=name) for name in ("paging", "rename"))
    one, two = (JobWorld(spec(files=(), tasks=goals[:count], pipeline=EDITS_ONLY)) for count in (1, 2))
    one.imports()
    two.imports()
    asking = two.waiting()[1]
    two.answer(asking, result=Asked(question="Which?"))
    assert recipient(one, "Keep the name") == one.waiting()[0].task_id
    assert recipient(two, "Keep the name") == two.state.job_id
    assert {recipient(two, answer, is_answer=True) for answer in ("yes", "2", "b")} == {asking.task_id}
    for forgotten in (asking.task_id[:6], "paging"):
        with pytest.raises(BadInput, match="looks like an id"):
            recipient(two, forgotten)
