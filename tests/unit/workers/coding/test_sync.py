"""An agent's files change only between its turns, or when it asks. What it has asked for is known to it."""

import asyncio
import subprocess
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.paid_turns import TurnReason
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck, CheckFailure
from codeconvoy.workers.coding.turns.sync_command import SyncCommand
from codeconvoy.workers.coding.wording import sync_offer
from codeconvoy.workers.presets.presets import preset_of, presets
from tests.support.agents.agent_rounds import Agent, offered, sync, two
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.checkout_world import as_agent, collect

CART = b"class Cart:\n    def total(self):\n        return 1\n"
TERMS = Terms(strategies=(Strategy.THREE_WAY, Strategy.REWORK))


@pytest.fixture
def agent(tmp_path):
    agent = Agent(tmp_path, {"cart.py": CART, "tests/test_cart.py": b"def test_a():\n    pass\n"})
    agent.task = replace(agent.task, path="", work=EditWork(), terms=TERMS)
    return agent


def running(agent, edits=None, reads=()):
    work = agent.begin(lambda root: None)
    for path, content in (edits or {}).items():
        (work.checkout.path / path).write_bytes(content)
    for path in reads:
        (work.checkout.path / path).read_bytes()
    return work


def content(work, path):
    return (work.checkout.path / path).read_bytes()


def write(path, text):
    return lambda root: (root / path).write_bytes(text)


def overtaken(agent, feedback="It conflicts.", **work):
    """Send the stored draft back."""
    work = EditWork(feedback=(feedback,), **{"was_overtaken": True} | work)
    agent.task = replace(agent.task, round=agent.former.proposal.round, work=work)


@pytest.mark.parametrize("name", presets())
def test_no_preset_has_its_files_changed_and_only_a_listener_gets_an_offer(agent, name):
    work = running(agent, {"a.py": b"x = 2\n"})
    work.run.program.preset = presets()[name]
    agent.world.edit({"b.py": b"x = 3\n"})
    agent.world.edit({"a.py": b"x = 3\n"})
    assert bool(offered(work)) == (name == "claude-code")
    assert (content(work, "a.py"), content(work, "b.py")) == (b"x = 2\n", b"x = 1\n")


def test_a_program_without_a_preset_keeps_its_files_until_it_asks(agent):
    work = running(agent)
    work.run.program.preset = preset_of("", ["sh", "agent.sh"], "roles.own.options")
    agent.world.edit({"b.py": b"x = 3\n"})
    assert not offered(work)
    assert content(work, "b.py") == b"x = 1\n"
    sync(work)
    assert content(work, "b.py") == b"x = 3\n"


@pytest.mark.parametrize(
    ("landed", "reason"),
    [
        ({"two.py": two(3, 1)}, "conflicts with your edits in two.py"),
        ({"cart.py": None, "shop/cart.py": CART}, "read: `Cart`, `total` in cart.py"),
        ({"cart.py": CART.replace(b"total", b"sum")}, "read: `total` in cart.py"),
        ({"cart.py": CART.replace(b"Cart", b"Basket")}, "read: `Cart` in cart.py"),
        ({"two.py": two(1, 3)}, ""),
        ({"cart.py": CART.replace(b"1", b"2") + b"\n\ndef pay():\n    pass\n"}, ""),
        ({"tests/test_cart.py": b"def test_b():\n    pass\n"}, ""),
        ({"old.py": None}, ""),
    ],
    ids=["conflict", "moved", "method", "class", "merges", "grows", "test", "unread"],
)
def test_a_change_is_offered_only_if_it_matters(agent, landed, reason):
    work = running(agent, {"two.py": two(2, 1)}, ["cart.py", "tests/test_cart.py"])
    agent.world.edit(landed)
    offer = offered(work)
    assert reason in offer
    assert bool(offer) == bool(reason)
    assert "\n" not in offer


@pytest.mark.parametrize("step", ["Bash cat cart.py; make", "Read /checkout/shop/cart.py"])
def test_a_file_that_a_step_names_counts_as_read(agent, step):
    agent.world.edit({"shop/cart.py": CART})
    work = running(agent)
    work.checkout.note_step(step, "")
    agent.world.edit({"cart.py": None, "shop/cart.py": None})
    assert "cart.py" in offered(work)


def test_an_offer_begins_with_the_names_that_the_agent_uses(agent):
    work = running(agent, {"a.py": b"x = cart.total()\n"}, ["cart.py"])
    agent.world.edit({"cart.py": b""})
    assert "`total`, `Cart`" in offered(work)


def test_an_agent_learns_that_its_commits_were_joined(agent):
    work = running(agent)
    agent.world.edit({"b.py": b"x = 3\n"})
    assert sync_offer.COMMITS_JOINED not in sync(work)
    as_agent(work.checkout, "echo 1 > mine; git add mine; git commit -qm mine")
    agent.world.edit({"b.py": b"x = 4\n"})
    assert sync_offer.COMMITS_JOINED in sync(work)


@pytest.mark.parametrize(("kept", "altered"), [(b"x = 30\n", ["a.py"]), (b"x = 35\n", [])])
def test_a_value_of_others_is_altered_if_the_agent_just_keeps_its_own(agent, kept, altered):
    work = running(agent, {"a.py": b"x = 30\n", "mine.py": b"y = 2\n"})
    agent.world.edit({"a.py": b"x = 5\n", "theirs.py": b"z = 3\n"})
    sync(work)
    (work.checkout.path / "a.py").write_bytes(kept)
    reconciled = asyncio.run(work.others.reconcile(collect(work.checkout)))
    assert [overlap.path for overlap in reconciled.overlaps if overlap.is_undone] == altered


def test_a_follow_up_is_asked_once_about_newer_work_that_it_removes(agent):
    assert agent.do_round(write("two.py", two(1, 2))) is AnswerKind.LANDED
    agent.world.edit({"two.py": b"import os\n\n" + two(1, 2)})
    message = UserMessage(number=1, text="Tidy up", by="ann", is_follow_up=True)
    agent.task = replace(agent.task, work=EditWork(messages=(message,)))
    agent.do_round(write("two.py", two(1, 2) + b"y = 1\n"))
    assert "your edits would undo them" in agent.told
    assert b"import os" not in agent.content("two.py")


def test_a_later_edit_can_make_a_change_matter(agent):
    work = running(agent, {"two.py": two(2, 1)})
    agent.world.edit({"two.py": two(1, 3)}, summary="Raise the last")
    agent.world.edit({"b.py": b""}, summary="Something else")
    assert not offered(work)
    (work.checkout.path / "two.py").write_bytes(two(2, 2))
    assert "(“Raise the last”)" in offered(work)


def test_under_strong_consistency_each_change_of_a_read_file_is_offered(agent):
    agent.task = replace(agent.task, terms=replace(TERMS, consistency=Consistency.STRONG))
    work = running(agent, reads=["config.py"])
    agent.world.edit({"config.py": b"LIMIT = 11\n"})
    assert "changes what you have read in config.py" in offered(work)
    assert "Read again" in sync(work)


def test_on_move_ignore_offers_nothing(agent):
    agent.task = replace(agent.task, on_move=OnMove.IGNORE)
    work = running(agent, {"a.py": b"x = 2\n"})
    agent.world.edit({"a.py": b"x = 3\n"})
    assert not offered(work)


def test_a_second_offer_needs_the_first_to_be_taken(agent):
    work = running(agent, {"a.py": b"x = 2\n", "b.py": b"x = 2\n"})
    agent.world.edit({"a.py": b"x = 3\n"})
    assert offered(work)
    agent.world.edit({"a.py": b"x = 4\n"})
    assert not offered(work)
    sync(work)
    agent.world.edit({"b.py": b"x = 4\n"})
    assert offered(work)


def test_what_an_agent_has_asked_for_lands_as_it_rewrites_it_and_is_no_news_later(agent):
    work = running(agent, {"a.py": b"x = 2\n"})
    agent.world.edit({"a.py": b"x = 3\n", "b.py": b"rate = compute(x)\n"}, summary="Compute the rate")
    assert "Resolve the merge conflicts in a.py" in sync(work)
    assert content(work, "a.py").endswith(b">>>>>>> Compute the rate\n")
    assert sync(work) == f"{sync_offer.NOTHING_NEW}\n"
    (work.checkout.path / "a.py").write_bytes(b"x = 5\n")
    (work.checkout.path / "b.py").write_bytes(b"x = 1\ny = 2\n")
    reconciled = asyncio.run(work.others.reconcile(collect(work.checkout)))
    assert not reconciled.questions
    proposed = asyncio.run(work._proposer.propose(reconciled))
    assert {edit.path: edit.content for edit in proposed.edits}["b.py"] == b"x = 1\ny = 2\n"
    agent.store_draft(work, proposed)
    agent.world.edit({"config.py": b"LIMIT = 0\n"}, summary="Lift the limit")
    overtaken(agent, was_overtaken=False)
    agent.do_round(lambda root: None)
    assert "Lift the limit" in agent.told
    assert "Compute the rate" not in agent.told


def test_what_an_agent_was_sent_back_with_stays_known_in_later_rounds(agent):
    agent.interrupt_round(write("a.py", b"x = 2\n"))
    agent.world.edit({"b.py": b"rate = compute(x)\n"}, summary="Compute the rate")
    overtaken(agent, "The check fails.", was_overtaken=False)
    agent.interrupt_round(lambda root: None)
    overtaken(agent, "It still fails.", was_overtaken=False)
    assert agent.do_round(write("b.py", b"x = 1\ny = 2\n")) is AnswerKind.LANDED
    assert "Compute the rate" not in agent.told
    assert agent.content("b.py") == b"x = 1\ny = 2\n"


def test_an_edit_that_can_t_be_collected_is_not_replaced(agent):
    work = running(agent, {"a.py": b"x" * 9_000_000})
    agent.world.edit({"a.py": b"x = 3\n"})
    assert "Your files are unchanged" in sync(work)
    assert len(content(work, "a.py")) == 9_000_000


def test_new_rules_for_ignored_files_hide_none_of_its_own(agent):
    work = running(agent, {"notes.txt": b"mine\n"})
    agent.world.edit({".gitignore": b"*.txt\n"})
    sync(work)
    assert [edit.path for edit in collect(work.checkout).edits] == ["notes.txt"]


def test_a_vanished_conflict_costs_no_turn(agent):
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(3, 1)})
    agent.world.edit({"two.py": two(1, 3)})
    overtaken(agent)
    assert agent.do_round(pytest.fail) is AnswerKind.LANDED
    assert agent.content("two.py") == two(2, 3)
    assert not agent.former.proposal.payload.known_changes, "it has not been told"


def test_a_proposal_names_the_end_of_the_last_turn(agent):
    work = agent.begin(write("two.py", two(2, 1)))
    ended_at = asyncio.run(work.complete(None)).result.agent_ended_at
    assert work.began_at <= ended_at <= time.time_ns() // 1_000_000


@pytest.mark.parametrize(("was_overtaken", "expected"), [(True, 7), (False, 0)])
def test_a_round_without_a_turn_keeps_the_agents_end_unless_its_task_was_resumed(
    agent, was_overtaken, expected
):
    agent.interrupt_round(write("two.py", two(2, 1)))
    record = agent.former.proposal
    payload = replace(record.payload, result=replace(record.payload.result, agent_ended_at=7))
    agent.former = replace(agent.former, proposal=replace(record, payload=payload), is_unjudged=True)
    agent.task = replace(agent.task, round=record.round + 1, work=EditWork(was_overtaken=was_overtaken))
    agent.do_round(pytest.fail)
    assert agent.former.proposal.payload.result.agent_ended_at == expected


def test_a_job_that_merges_nothing_asks_the_author_anyway(agent):
    agent.task = replace(agent.task, terms=Terms(strategies=(Strategy.REWORK,)))
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(1, 3)})
    overtaken(agent)
    agent.do_round(lambda root: None)
    assert agent.told


def test_if_the_check_fails_after_a_vanished_conflict_the_turn_begins_with_that(agent):
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(1, 3)}, summary="Raise the last")
    overtaken(agent)
    work = agent.begin(lambda root: None)
    failure = CheckFailure("test", CommandOutcome(CheckOutcome.FAILED, "2 + 3 > 4", cause="2 + 3 > 4"))
    with patch.object(AgentCheck, "failure", AsyncMock(side_effect=[failure, None])):
        proposed = asyncio.run(work.complete(agent.former))
    assert work.run.told.startswith("Fix the failure below.")
    assert "2 + 3 > 4" in work.run.told
    assert "- Raise the last" in work.run.told
    assert (work.run.next_cause.reason, proposed.known_changes) == (TurnReason.CHECK, (1,))


def test_the_command_prints_the_answer_to_its_request(tmp_path):
    def add_to_library(name, text, mode):
        (tmp_path / name).write_bytes(text)
        (tmp_path / name).chmod(mode)
        return str(tmp_path / name)

    async def answer():
        async with asyncio.timeout(WAIT_SECONDS):
            while not command.is_requested:  # noqa: ASYNC110 - another process makes the request
                await asyncio.sleep(0.01)
        command.answer("Merged $(date)")

    def start():
        environment = {"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}
        return subprocess.Popen([command.path], env=environment, stdout=subprocess.PIPE, text=True)

    command = SyncCommand(SimpleNamespace(home=tmp_path, add_to_library=add_to_library))
    command.install()
    process = start()
    asyncio.run(answer())
    assert (process.communicate(timeout=WAIT_SECONDS)[0], process.returncode) == ("Merged $(date)\n", 0)
    assert not command.is_requested
    command.answer("For a run that was stopped")
    assert start().communicate(timeout=WAIT_SECONDS)[0] == "For a run that was stopped\n"
    assert not command.is_requested
