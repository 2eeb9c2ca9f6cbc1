"""The shared state of a scope: how much a call may hold, and for how long."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.budget import GRACE_SECONDS, NANO, Amounts, Ledger, OpenCall
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.safeguards.budget_state import (
    LEASE_SECONDS,
    LOST,
    Admission,
    BudgetState,
    Hold,
    Need,
    begin_reading,
    confirm,
    end_reading,
    renew,
    reserve,
    room,
    settle,
    shortened,
)

NOW = 100.0
CAP = Budget(usd=100)
EMPTY = BudgetState("epoch")
READING = BudgetState("epoch", reading_until=NOW + 5)


def usd(amount, **others):
    return Amounts(nano_usd=amount * NANO, **others)


def holding(amount, until=NOW + 1):
    return replace(EMPTY, held={"other": Hold(usd(amount), until, usd(5))})


@pytest.mark.parametrize(
    ("state", "admission"),
    [
        (None, Admission.LOST),
        (READING, Admission.READING),
        (replace(READING, reading_until=NOW), Admission.LOST),
        (replace(EMPTY, spent=usd(90)), Admission.HELD),
        (replace(EMPTY, spent=usd(91)), Admission.REFUSED),
        (holding(90), Admission.HELD),
        (holding(91), Admission.WAIT),
        (holding(91, until=NOW), Admission.HELD),
    ],
)
def test_a_call_is_held_only_if_the_money_is_known_to_be_free(state, admission):
    after, (answer, _, _) = reserve(state, NOW, CAP, "call", usd(10))
    assert (answer, "call" in after.held) == (admission, admission is Admission.HELD)


@pytest.mark.parametrize(
    ("state", "agents", "worst", "with_limit", "granted"),
    [
        (EMPTY, 0, 200, None, 30),
        (EMPTY, 0, 20, None, 20),
        (EMPTY, 20, 200, None, 10),
        (holding(20), 3, 200, None, 40),
        (replace(EMPTY, spent=usd(95)), 0, 200, None, 5),
        (EMPTY, 3, 60, usd(20), 60),
        (EMPTY, 3, 61, usd(20), 20),
        (EMPTY, 0, 50, usd(20), 50),
        (EMPTY, 0, 51, usd(20), 20),
    ],
)
def test_a_hold_leaves_room_for_the_other_agents(state, agents, worst, with_limit, granted):
    after, _ = reserve(state, NOW, CAP, "call", usd(worst), Need(usd(10), usd(1), with_limit), agents)
    assert after.held["call"].worst == usd(granted)


def test_an_output_limit_lowers_each_amount():
    limited = usd(20, tokens=2, ms=2)
    after, _ = reserve(EMPTY, NOW, CAP, "call", usd(90, tokens=9, ms=9), Need(usd(1), usd(1), limited))
    assert after.held["call"].worst == limited


def test_scarce_seconds_are_shared_and_cause_no_output_limit():
    need = Need(usd(1, ms=1_000), usd(1), usd(2))
    after, _ = reserve(EMPTY, NOW, Budget(usd=100, seconds=10), "call", usd(40, ms=60_000), need)
    assert after.held["call"].worst == usd(40, ms=3_000)


@pytest.mark.parametrize(("spent", "ms"), [(0, 500), (999, 1), (1_000, 500)])
def test_a_call_is_shortened_to_the_time_that_is_left_but_never_to_none(spent, ms):
    assert shortened(Amounts(ms=500), Amounts(ms=spent), Budget(seconds=1)).ms == ms


def test_the_smallest_refused_need_within_the_cap_is_kept_until_a_call_is_admitted():
    state = replace(EMPTY, spent=usd(90))
    for need, refused in ((101, 0), (30, 30), (40, 30), (20, 20), (1, 0)):
        state, _ = reserve(state, NOW, CAP, "call", usd(need))
        assert room(state, NOW, CAP)[1] == (10 * NANO, refused * NANO)


@pytest.mark.parametrize(("state", "left"), [(None, 100), (holding(50), 100), (holding(50, until=NOW), 95)])
def test_an_expired_hold_counts_at_its_estimate(state, left):
    assert room(state, NOW, CAP)[1].left == left * NANO


@pytest.mark.parametrize("state", [None, EMPTY, holding(9, until=NOW), replace(holding(9), epoch="later")])
def test_a_hold_that_has_expired_or_was_rebuilt_is_not_confirmed(state):
    assert confirm(state, NOW, "other", "epoch") == (state or LOST, False)


@pytest.mark.parametrize(("ms", "lease"), [(2_000, 2), (3_600_000, LEASE_SECONDS)])
def test_a_confirmation_renews_the_lease_with_an_estimate(ms, lease):
    worst = usd(9, ms=ms)
    state, _ = reserve(EMPTY, NOW - 1, CAP, "call", worst)
    state, is_confirmed = confirm(state, NOW, "call", "epoch", usd(2))
    assert (is_confirmed, state.held) == (True, {"call": Hold(worst, NOW + lease + GRACE_SECONDS, usd(2))})


def test_a_call_is_settled_once_and_revives_no_lost_state():
    state = holding(9)
    for _ in range(2):
        state, _ = settle(state, NOW, "other", usd(3))
        assert state == replace(EMPTY, spent=usd(3))
    assert settle(None, NOW, "other", usd(3)) == renew(None, NOW, "other") == (LOST, None)


def test_only_the_first_reader_stores_a_ledger():
    assert begin_reading(None, NOW, "epoch", 5) == (READING, True)
    assert begin_reading(READING, NOW, "second", 5) == (READING, False)
    assert end_reading(READING, NOW, "second", Ledger()) == (READING, False)
    assert end_reading(EMPTY, NOW, "epoch", Ledger()) == (EMPTY, False)
    assert end_reading(READING, NOW + 5, "epoch", Ledger()) == (LOST, False)
    assert end_reading(READING, NOW, "epoch", None) == (LOST, False)


def test_a_rebuilt_state_includes_the_calls_that_have_ended_during_the_reading():
    call = OpenCall(worst=usd(9), until=101_000, estimate=usd(5))
    state, _ = settle(READING, NOW, "ended", usd(3))
    ledger = Ledger(spent=usd(1), open={"ended": call, "other": call})
    assert end_reading(state, NOW, "epoch", ledger) == (replace(holding(9), spent=usd(4)), True)
