"""What the steps of a plan and their planner read when the steps meet."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job_facts import NoteShared, TurnBegun
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.paid_turns import TurnCause, TurnReason
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.step_notes import StepNote
from codeconvoy.schemas.proposals import Edit, QueuedRound, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, JoinWork, PlanWork
from codeconvoy.workers.coding.rounds import planning
from codeconvoy.workers.coding.turns.note_command import NoteCommand
from codeconvoy.workers.coding.wording.messages import again_message, user_messages
from codeconvoy.workers.coding.wording.plan_changes import progress_message
from tests.support.agents.agent_rounds import Agent, two
from tests.support.worlds.plan_world import planned, step

FAULT = "Fix the failure below. With your changes this check fails, and without them it passes: make"


@pytest.fixture
def agent(tmp_path):
    """An agent whose draft has edits of `a.py` and `two.py`, and that has read `config.py`."""

    def edit(root):
        (root / "config.py").read_bytes()
        (root / "a.py").write_bytes(b"x = 2\n")
        (root / "two.py").write_bytes(two(2, 1))

    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms())
    agent.interrupt_round(edit)
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("the check fails",)))
    return agent


def opening_of(agent):
    return asyncio.run(agent.begin(print)._opening.resume(agent.former))


def test_a_failure_from_before_the_new_changes_is_not_called_current(agent, message):
    agent.former = replace(agent.former, objection=FAULT, is_uncorrected=True)
    agent.world.edit({"b.py": b"x = 3\n"}, summary="Rename Bill to Invoice")
    message("sent_back/outdated_failure", opening_of(agent))


def test_without_new_changes_a_failure_is_current(agent):
    agent.former = replace(agent.former, objection=FAULT, is_uncorrected=True)
    assert opening_of(agent) == FAULT


def test_a_joint_change_is_listed_without_the_own_part(agent, message):
    log = agent.world.log

    def propose(task_id, summary, files, **fields):
        edits = tuple(
            Edit(
                path=path, base=log.workspace.file(path).entry, result=Entry(blob=blob_id(text)), content=text
            )
            for path, text in files.items()
        )
        proposed = replace(agent.former.proposal.payload, edits=edits, reads=(), summary=summary, **fields)
        log.add(agent.world.record(proposed, task_id))
        return QueuedRound(task_id=task_id, round=1, proposal=len(log.records) - 1)

    own = {"a.py": b"x = 2\n", "two.py": two(2, 1)}
    others = {"config.py": b"LIMIT = 11\n", "two.py": two(1, 2)}
    held = Terms(together="port", is_gated=True, hold=True)
    parts = (
        propose(agent.task.task_id, "Raise x", own, terms=held),
        propose("other", "Raise the limit", others, terms=held),
    )
    propose("carrier", "Raise x (+1 more)", own | others | {"two.py": two(2, 2)}, parts=parts)
    message("sent_back/joint_change", opening_of(agent))


@pytest.fixture
def failed_set():
    """A plan whose steps `rename` and `users` fail together, while `csv` mends a failure of its own."""
    world = planned(
        step("rename", together="port"),
        step("users", together="port"),
        step("csv"),
        step("docs"),
        check="make",
    )
    csv = world.task("csv")
    world.say(TurnBegun(task_id=csv.task_id, round=1, turn_id="t", cause=TurnCause(TurnReason.CHECK)))
    for offset, name in enumerate(("rename", "users"), 10):
        result = Worked(report=AgentReport(did=f"Wrote {name}.py"))
        world.answer(world.task(name), AnswerKind.HELD, result=result, held=offset)
    output = "FAILED test_gross\nAssertionError: 123 != 124"
    world.answer(world.one(JoinWork)[0], AnswerKind.SENT_BACK, check_output=output, check_cause="test_gross")
    return world


def test_the_planner_of_a_failed_set_gets_the_state_and_the_report_of_each_step(failed_set, message):
    message("planner/failed_set", progress_message(failed_set.progress, "~/convoy-plan.json", 3))


def test_a_step_that_is_asked_to_mend_its_set(failed_set, message):
    failed_set.revises(messages={"rename": "Restore the rounding."})
    message("sent_back/failed_set", again_message(failed_set.task("rename"), {"": "make"}))


def test_a_message_of_the_planner_does_not_mention_the_user():
    sent = UserMessage(number=1, text="Add a test.", is_from_planner=True)
    assert "user" not in user_messages([sent], is_resumed=True)


def with_note(session, note):
    return replace(session, content=json.dumps({"text": f"Go on.\n{note}"}, ensure_ascii=False).encode())


def test_a_step_gets_no_note_again_in_its_next_round(agent):
    old, new = (StepNote(goal_id="g", step="csv", text=text, is_by_agent=True) for text in ('"old"', "new"))
    agent.former = replace(agent.former, session=with_note(agent.former.session, old))
    editing = agent.begin(print)
    editing.run.notes = NoteCommand(editing.run.sandbox.home, (old, new), AsyncMock(), AsyncMock())
    asyncio.run(editing._opening.resume(agent.former))
    assert editing.run.notes.take() == str(new)


def test_a_planner_gets_no_note_again_in_its_next_turn(agent):
    world = planned(step("a"), step("b"))
    for text in ("ids are strings", "sums are cents"):
        world.say(NoteShared(task_id=world.task("a").task_id, text=text))
    world.lands("a", "b")
    task, work = world.one(PlanWork)
    run = agent.begin(lambda root: None).run
    run.task = task
    run.conversation.restore(with_note(agent.former.session, world.state.notes.entries[0]))
    tools = SimpleNamespace(jobs=SimpleNamespace(job=AsyncMock(return_value=world.state)), slots=None)
    asyncio.run(planning._ask(run, work, tools, None))
    assert ("ids are strings" in run.told, "sums are cents" in run.told) == (False, True)
