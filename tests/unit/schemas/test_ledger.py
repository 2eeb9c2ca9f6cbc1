"""The ledger of model calls, and its comparison with caps."""

import math

import pytest

from codeconvoy.schemas import budget
from codeconvoy.schemas.budget import Amounts, Assumed, Ceilings, Ledger
from codeconvoy.schemas.job_spec import Budget

WORST = Amounts(nano_usd=900, tokens=90, ms=9_000)
SMALL = Amounts(nano_usd=100, tokens=10, ms=1_000)


def test_a_call_counts_at_its_worst_until_its_first_end():
    ledger = budget.began(budget.began(Ledger(), "a", WORST, 5), "b", WORST, 5)
    assert ledger.open["a"].until == 9_005 + 1_000 * budget.GRACE_SECONDS
    assert ledger.total == Amounts(nano_usd=1_800, tokens=180, ms=18_000)
    for call_id in "aab":
        ledger = budget.ended(ledger, call_id, SMALL, [Assumed(nano_usd=7, reason="unlisted")])
    assert ledger == Ledger(spent=SMALL + SMALL, calls=2, assumed={"unlisted": 14})


@pytest.mark.parametrize(
    ("estimate", "cost"),
    [(None, 100), (Amounts(nano_usd=50, ms=999), 100), (Amounts(nano_usd=200, ms=1_000), 200)],
)
def test_an_estimate_is_not_replaced_by_an_older_one(estimate, cost):
    first = budget.began(Ledger(), "a", WORST, 0, estimate=SMALL)
    ledger = budget.began(first, "a", WORST, 0, estimate=estimate)
    assert (ledger.total.nano_usd, ledger.calls) == (cost, 1)


def test_the_oldest_of_too_many_open_calls_counts_as_spent(monkeypatch):
    monkeypatch.setattr(budget, "MAX_OPEN_CALLS", 1)
    ledger = budget.began(budget.began(Ledger(), "a", SMALL, 0), "b", WORST, 0)
    assert (ledger.spent, list(ledger.open)) == (SMALL, ["b"])


@pytest.mark.parametrize(
    ("caps", "has_cap", "limits_money"),
    [
        (Budget(), False, False),
        (Budget(usd=0.5), True, True),
        (Budget(task_usd=0.5), True, True),
        (Budget(tokens=1), True, False),
        (Budget(seconds=1), True, False),
    ],
)
def test_each_cap_counts_by_itself(caps, has_cap, limits_money):
    assert (budget.has_cap(caps), budget.limits_money(caps)) == (has_cap, limits_money)


@pytest.mark.parametrize(
    ("ceilings", "has_any", "has_daily"),
    [
        (Ceilings(), False, False),
        (Ceilings(job_usd=0.5), True, False),
        (Ceilings(owner_day_usd=0.5), True, True),
        (Ceilings(fleet_day_usd=0.5), True, True),
    ],
)
def test_each_ceiling_counts_by_itself(ceilings, has_any, has_daily):
    assert (ceilings.has_any, ceilings.has_daily) == (has_any, has_daily)


@pytest.mark.parametrize(("ceiling", "warnings"), [(0, 0), (0.5, 1), (5, 0), (6, 0)])
def test_a_budget_above_the_ceiling_gets_a_warning(ceiling, warnings):
    assert len(Ceilings(job_usd=ceiling).warnings_for(Budget(usd=5))) == warnings


@pytest.mark.parametrize(
    ("caps", "whole"),
    [
        (Budget(usd=0.5), Amounts(nano_usd=500_000_000)),
        (Budget(usd=1e-12), Amounts(nano_usd=1)),
        (Budget(tokens=1), Amounts(tokens=1)),
        (Budget(seconds=2), Amounts(ms=2_000)),
    ],
)
def test_a_cap_may_be_reached_but_not_passed(caps, whole):
    assert budget.cap_of(caps) == whole
    assert not budget.exceeds(whole, caps)
    assert budget.exceeds(whole + Amounts(nano_usd=1, tokens=1, ms=1), caps)


@pytest.mark.parametrize(
    ("caps", "share"), [(Budget(), 0), (Budget(usd=math.inf), 0), (Budget(tokens=20, seconds=10), 0.5)]
)
def test_the_used_share_is_that_of_the_tightest_cap(caps, share):
    assert (budget.used_share(SMALL, caps), budget.exceeds(SMALL, caps)) == (share, False)


@pytest.mark.parametrize(
    ("caps", "text"),
    [
        (Budget(task_usd=1), "$1.50"),
        (Budget(usd=2, tokens=9), "$1.50 of $2.00, 3 of 9 tokens"),
        (Budget(seconds=5), "2.0 of 5 model seconds"),
    ],
)
def test_only_amounts_with_a_cap_are_shown(caps, text):
    assert budget.of_budget(Amounts(nano_usd=1_500_000_000, tokens=3, ms=2_000), caps) == text


@pytest.mark.parametrize(
    ("usd", "plain", "precise"),
    [
        (0, "$0.00", "$0.00"),
        (0.000421, "$0.00042", "$0.000421"),
        (0.123, "$0.12", "$0.123"),
        (0.5, "$0.50", "$0.50"),
        (1.501, "$1.50", "$1.50"),
    ],
)
def test_small_amounts_keep_their_digits(usd, plain, precise):
    assert (budget.dollars(usd), budget.precise_dollars(usd)) == (plain, precise)
