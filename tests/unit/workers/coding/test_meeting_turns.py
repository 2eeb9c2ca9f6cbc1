"""The turn in which an agent fits its work together with a goal that has changed the same function."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import OverBudget
from codeconvoy.schemas.job_spec import DEFAULT_STRATEGIES, TaskSpec
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.rounds.drafts import _carried_draft
from tests.support.agents.agent_rounds import Agent, offered, sync

BASE = b"""def price(order):
    if not order.lines:
        return 0
    total = 0
    for line in order.lines:
        total += line.cents
    return total


class Weight:
    def price(self):
        return 1
"""
VOUCHER = b"return total", b"return total - order.voucher"
RATE = b"    if not order", b"    if order.rate:\n        return convert(order)\n    if not order"
GOAL = "Subtract a voucher\n\nA voucher lowers the price of every order."


def add_rate(root):
    (root / "shop.py").write_bytes(BASE.replace(*RATE))


@pytest.fixture
def agent(tmp_path):
    agent = Agent(tmp_path, {"shop.py": BASE})
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms(strategies=DEFAULT_STRATEGIES))
    return agent


def land_voucher(agent):
    edited = BASE.replace(*VOUCHER).replace(b"return 1", b"return 2")
    agent.world.edit({"shop.py": edited}, summary="Subtract vouchers", goal=GOAL)


def send_back(agent):
    agent.interrupt_round(add_rate)
    land_voucher(agent)
    work = EditWork(feedback=("merged",), was_overtaken=True, confirmations=(2,))
    agent.task = replace(agent.task, round=1, work=work)


def test_the_message_shows_the_function_whose_lines_are_whose_and_the_other_goal(agent):
    send_back(agent)
    assert agent.do_round(lambda root: None) is AnswerKind.LANDED
    assert "You and others have both changed `price` in shop.py" in agent.told
    assert "add a test that uses both at once" in agent.told
    assert "end your turn at once" in agent.told
    assert "  >     if order.rate:\n" in agent.told
    assert "  +     return total - order.voucher\n" in agent.told
    assert "    A voucher lowers the price of every order." in agent.told
    assert "return 2" not in agent.told
    assert agent.former.proposal.payload.meetings == ()


def test_an_agent_that_may_not_edit_tests_is_not_asked_for_one(agent):
    send_back(agent)
    agent.task = replace(agent.task, work=replace(agent.task.work, writes=("shop.py",)))
    agent.do_round(lambda root: None)
    assert "both changed `price`" in agent.told
    assert "add a test" not in agent.told


def test_one_turn_covers_a_conflict_and_a_meeting(agent):
    def edit_both(root):
        add_rate(root)
        (root / "config.py").write_text("LIMIT = 20\n")

    agent.interrupt_round(edit_both)
    land_voucher(agent)
    agent.world.edit({"config.py": b"LIMIT = 30\n"})
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("conflict",), was_overtaken=True))
    assert agent.do_round(lambda root: (root / "config.py").write_text("LIMIT = 50\n")) is AnswerKind.LANDED
    assert "Resolve the merge conflicts in config.py" in agent.told
    assert "both changed `price` in shop.py" in agent.told
    assert "end your turn at once" not in agent.told


def test_finished_work_lands_unread_if_the_turn_cannot_be_paid(agent):
    def refuse(root):
        raise OverBudget("the budget is used up")

    send_back(agent)
    assert agent.do_round(refuse) is AnswerKind.LANDED
    (meeting,) = agent.former.proposal.payload.meetings
    assert meeting.is_unpaid
    assert (meeting.function, meeting.task_id, meeting.other_title) == (
        "price",
        agent.task.task_id,
        "Subtract vouchers",
    )


def test_half_a_turn_does_not_land_if_the_budget_ends(agent):
    def begin(root):
        (root / "shop.py").write_bytes((root / "shop.py").read_bytes() + b"half = 1\n")
        raise OverBudget("the budget is used up")

    send_back(agent)
    with pytest.raises(OverBudget):
        agent.do_round(begin)


def test_a_running_agent_is_offered_the_change_and_then_needs_no_further_turn(agent):
    editing = agent.begin(lambda root: None)
    add_rate(editing.checkout.path)
    land_voucher(agent)
    assert "changes what you have changed too: `price` in shop.py" in offered(editing)
    output = sync(editing)
    assert "both changed `price` in shop.py" in output
    assert "A voucher lowers the price" in output
    assert "end your turn" not in output
    proposed = asyncio.run(editing.complete(None))
    assert (proposed.snapshot, proposed.meetings) == (1, ())


def test_a_draft_that_meets_nothing_needs_no_turn(agent):
    agent.interrupt_round(add_rate)
    agent.world.edit({"shop.py": BASE.replace(b"return 1", b"return 2")})
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("moved",), was_overtaken=True))
    assert agent.do_round(lambda root: None) is AnswerKind.LANDED
    assert (agent.told, agent.former.proposal.payload.meetings) == ("", ())


def test_a_draft_whose_agent_cannot_be_resumed_lands_with_its_meeting(agent):
    send_back(agent)
    editing = agent.begin(lambda root: None)
    editing.run.program.can_resume = False
    proposed = asyncio.run(editing.complete(agent.former))
    assert (editing.run.told, [meeting.function for meeting in proposed.meetings]) == ("", ["price"])


def test_a_function_below_an_uneven_conflict_is_quoted_at_its_lines(agent):
    agent.interrupt_round(lambda root: (root / "shop.py").write_bytes(b"A = 1\n" * 9 + BASE.replace(*RATE)))
    agent.world.edit({"shop.py": b"A = 2\n" + BASE.replace(*VOUCHER)})
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("conflict",), was_overtaken=True))
    agent.do_round(lambda root: (root / "shop.py").write_bytes(BASE.replace(*RATE).replace(*VOUCHER)))
    assert "  +     return total - order.voucher\n\n" in agent.told
    assert "class Weight" not in agent.told


def test_own_new_functions_in_a_conflict_are_not_called_shared(agent):
    mine = BASE + b"\n\nLIMIT = 1\n\n\ndef mine():\n    return 1\n"
    agent.interrupt_round(lambda root: (root / "shop.py").write_bytes(mine))
    agent.world.edit({"shop.py": BASE + b"\n\nLIMIT = 2\n"})
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("conflict",), was_overtaken=True))
    agent.do_round(lambda root: (root / "shop.py").write_bytes(mine))
    assert "Resolve the merge conflicts in shop.py" in agent.told
    assert "both changed" not in agent.told


def test_a_long_docstring_is_not_quoted(tmp_path):
    base = BASE.replace(
        b"order):\n", b'order):\n    """Price it.\n' + b"    Manual.\n" * 15 + b'    """\n', 1
    )
    agent = Agent(tmp_path, {"shop.py": base})
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms())
    agent.interrupt_round(lambda root: (root / "shop.py").write_bytes(base.replace(*RATE)))
    agent.world.edit({"shop.py": base.replace(*VOUCHER)})
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("merged",), was_overtaken=True))
    agent.do_round(lambda root: None)
    assert "def price(order):" in agent.told
    assert "total += line.cents" in agent.told
    assert "Manual" not in agent.told


@pytest.mark.parametrize("reads_meetings", [True, False])
def test_a_carried_change_counts_as_read_only_if_its_agent_is_shown_the_function(agent, reads_meetings):
    agent.world.edit({"shop.py": BASE.replace(*RATE)})
    change = agent.world.log.workspace.changes
    agent.world.edit({"shop.py": BASE.replace(*VOUCHER)})  # a reset to the new base
    carried = CarriedChange(
        workspace="w",
        change=change,
        paths=("shop.py",),
        job_id="j",
        author=TaskSpec(role="r"),
        commits="abc: Subtract vouchers",
        reads_meetings=reads_meetings,
    )
    agent.task = replace(agent.task, round=1, work=EditWork(feedback=("met",), carried=carried))
    tools = SimpleNamespace(
        workspaces=agent.place.checkouts.files.workspaces,
        checkouts=agent.place.checkouts,
        writer=SimpleNamespace(record=lambda task, payload: agent.world.record(payload, task.task_id)),
    )
    agent.former = asyncio.run(_carried_draft(tools, agent.task, carried, None))
    assert agent.do_round(lambda root: None) is AnswerKind.LANDED
    shown = ("both changed `price` in shop.py", ">     if order.rate:", "+     return total - order.voucher")
    assert {text in agent.told for text in shown} == {reads_meetings}
    unread = [one.function for one in agent.former.proposal.payload.meetings]
    assert unread == ([] if reads_meetings else ["price"])
