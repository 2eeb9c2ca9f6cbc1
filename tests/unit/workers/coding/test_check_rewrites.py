"""What the check writes without any edit is no agent's work, and no edit of an agent is lost with it."""

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.project_setup import CheckWrites
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds import late_findings
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording.first_message import KEEPS_REWRITES, Briefing, first_message
from tests.support.agents.agent_rounds import Agent
from tests.support.worlds.checkout_world import as_agent

SCHEMA = "db/schema.rb"
WRITES = CheckWrites(
    rewritten={SCHEMA: Entry(blob=blob_id(b"dumped\n")), "old.py": None}, created=("results.csv",)
)
CHECK = f"echo dumped > {SCHEMA}; rm old.py; date > results.csv"
EDIT = "echo 'x = 2' > a.py"
REWRITTEN = {SCHEMA, "old.py"}


def play(root, script, *, summary="Done", answer="", report=None, messages=(), is_red=False, **task):
    """Return the edited paths after one turn, and the job's warnings."""
    agent = Agent(root, {SCHEMA: b"by hand\n"})
    asked = EditWork(report=report, messages=messages)
    agent.task = replace(agent.task, path="", work=asked, terms=Terms(), **task)
    work = agent.begin(lambda root: None)
    warnings = []
    work.run.warn = warnings.append
    work.run.briefing = Briefing(check_writes=WRITES, keeps_rewrites=is_red)
    work.checkout.ignore(WRITES.created)
    as_agent(work.checkout, script)
    ended = Ended(Progress(has_ended=True, summary=summary, answer=answer))
    verdict = asyncio.run(work._judge.judge(ended))
    return {edit.path for edit in verdict.collected.edits}, warnings


@pytest.mark.parametrize("commit", ["true", "git add --all; git commit -qm work"])
def test_what_only_the_check_has_written_is_left_out(tmp_path, commit):
    edited, warnings = play(tmp_path, f"{EDIT}; {CHECK}; {commit}")
    assert edited == {"a.py"}
    assert warnings == [
        "the check rewrites 'db/schema.rb', 'old.py' even without edits, so that rewrite was left out"
    ]


def test_an_agent_that_only_answers_changes_nothing(tmp_path):
    assert play(tmp_path, CHECK, answer="All tests pass")[0] == set()


def test_a_file_with_any_other_content_lands_whole_and_is_named(tmp_path):
    edited, warnings = play(tmp_path, f"echo dumped > {SCHEMA}; echo new table >> {SCHEMA}")
    assert edited == {SCHEMA}
    assert warnings == [
        "the check rewrites 'db/schema.rb' even without edits, so the change may include that"
    ]


@pytest.mark.parametrize(
    "signs",
    [
        {"summary": json.dumps({"outcome": "done", "caveats": [KEEPS_REWRITES]})},
        {"report": AgentReport(caveats=(KEEPS_REWRITES,))},
    ],
)
def test_a_rewrite_that_the_agent_asks_for_lands(tmp_path, signs):
    assert play(tmp_path, f"{EDIT}; {CHECK}", **signs) == ({"a.py", *REWRITTEN}, [])


@pytest.mark.parametrize(
    "words",
    [
        {"goal": "Set x to 2, but leave schema.rb and old.py alone"},
        {"messages": (UserMessage(number=1, text="Don't touch db/schema.rb"),)},
        {"summary": f"## Summary\nSet x. It never {KEEPS_REWRITES.lower()}."},
        {"summary": '{"outcome": "done"}', "report": AgentReport(caveats=(KEEPS_REWRITES,))},
    ],
)
def test_no_other_words_keep_a_rewrite(tmp_path, words):
    assert play(tmp_path, f"{EDIT}; {CHECK}", **words)[0] == {"a.py"}


def test_a_rewrite_that_is_the_whole_work_lands_and_is_named(tmp_path):
    edited, (warning,) = play(tmp_path, CHECK)
    assert edited == REWRITTEN
    assert warning.endswith("so the change may include that")


@pytest.mark.parametrize(("script", "kept"), [("echo mine > run.log", ["run.log"]), ("true", [])])
def test_a_file_that_the_check_creates_too_is_kept_for_the_user_whatever_its_name(tmp_path, script, kept):
    checkout = Agent(tmp_path).begin(lambda root: None).checkout
    checkout.ignore(["run.log"])
    as_agent(checkout, script)
    assert [file.path for file in checkout.find_ignored(asyncio.run(checkout.collect()))] == kept


def test_the_rewrite_of_a_failing_check_may_be_its_repair_so_it_lands_and_is_named(tmp_path):
    edited, (warning,) = play(tmp_path, f"{EDIT}; {CHECK}", is_red=True)
    assert edited == {"a.py", *REWRITTEN}
    assert warning.endswith("so the change may include that")


def test_a_new_file_of_the_check_lands_if_the_agent_forces_it(tmp_path):
    assert play(tmp_path, "date > results.csv; git add --force results.csv") == ({"results.csv"}, [])


def test_an_agent_is_told_how_to_keep_these_files(tmp_path):
    task = Agent(tmp_path).task
    told = first_message(task, task.work, Briefing(check_writes=WRITES))
    assert "Git ignores what the check creates: results.csv. `git add --force`" in told
    assert "the check rewrites db/schema.rb, old.py." in told
    assert KEEPS_REWRITES in told
    assert "rewrites" not in first_message(
        task, task.work, Briefing(check_writes=WRITES, keeps_rewrites=True)
    )


@pytest.mark.parametrize("has_earlier_notice", [False, True])
def test_an_agent_is_asked_once_about_its_file_if_the_check_turns_out_to_create_it(
    tmp_path, monkeypatch, has_earlier_notice
):
    agent = Agent(tmp_path, {".gitignore": b"lib.py\n"})
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms())
    work = agent.begin(lambda root: None)

    def turn(script):
        as_agent(work.checkout, script)
        return asyncio.run(work._judge.judge(Ended(Progress(has_ended=True, summary="Done"))))

    if has_earlier_notice:
        assert "lib.py" in turn(f"{EDIT}; touch lib.py").message
    late = Briefing(check_writes=CheckWrites(created=("deps.lock", "results.csv", "unwritten.log")))
    work.run.findings_source = Mock()
    monkeypatch.setattr(late_findings, "wait_for_verdict", AsyncMock())
    monkeypatch.setattr(late_findings, "preflight_of", Mock())
    monkeypatch.setattr(late_findings, "with_findings", Mock(return_value=late))
    question = turn(f"{EDIT}; touch deps.lock results.csv")
    assert not question.is_fault
    assert [name in question.message for name in late.check_writes.created] == [True, True, False]
    assert {edit.path for edit in turn("git add --force deps.lock").collected.edits} == {"a.py", "deps.lock"}
