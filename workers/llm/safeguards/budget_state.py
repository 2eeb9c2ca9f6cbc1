"""The spending and the reservations of one budget, which workers share in Redis, and its pure transitions.

Each model call reserves (holds) an amount before it is made. `budget_scopes` lists the budgets. This rule
decides, in the words of the new call, whose least, need and worst case are three sizes of its hold:

    spent + my least > cap                    refused
    spent + held by others + my need > cap    I wait until those are settled; if alone, I get the rest
    else                                      my need is held or my share of the rest, up to my worst case

A call that can do without an output limit holds its whole worst case, if the rest pays for a call with a
limit by each other agent. Otherwise it shares the free budget equally with them. If their number is unknown,
half of the unspent budget is kept for them.

A call holds at most the seconds that are left of the budget, and must end within them. Otherwise one call
could need the whole budget, since its deadline is usually that of its task.

A hold is a lease, which its worker renews with an estimate of the cost so far. If the lease ends, the worker
has died, and its connection with it: the estimate counts as spent, and the rest is free again. A worker that
was only slow can still renew or settle its hold.

Redis may lose the state at any moment. Nothing is then admitted until a worker has rebuilt it from the
log. That worker first stores a mark, and later replaces only its own mark, so that a state read before a
second loss is never stored. A call is logged before it is made, and is made only if the state that admitted
it still exists. A later state reads the call from the log.
"""

from collections.abc import Mapping
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

import msgspec

from codeconvoy.schemas.budget import GRACE_SECONDS, Amounts, Ledger, cap_of, exceeds, total
from codeconvoy.schemas.job_spec import Budget

LEASE_SECONDS = 45.0
SHARES = 4
"""The divisor of the spare budget that a call may hold in addition to its need.

The spare budget is what is free after subtracting the need twice, which leaves room for a second call.
"""


class Need(msgspec.Struct, frozen=True):
    """The smaller reservations that a model call accepts if the budget can't spare its worst-case cost."""

    usual: Amounts
    """The amounts that the call needs. It waits for other calls before it accepts less."""
    least: Amounts
    with_limit: Amounts | None = None
    """The worst case with an output limit, if the call gets one only when its hold is reduced."""


class Hold(msgspec.Struct, frozen=True, array_like=True):
    """The amounts that are reserved for one call."""

    worst: Amounts
    until: float
    """The end of the hold's lease, in seconds on the shared clock."""
    estimate: Amounts | None = None
    """The cost that is assumed after `until`; None means the worst case."""


class BudgetState(msgspec.Struct, frozen=True, array_like=True):
    """What one budget has spent, and what running calls have reserved of it.

    A state without an `epoch` was lost, and must be rebuilt from the `jobs` topic.
    """

    epoch: str = ""
    """An id that changes whenever the state is rebuilt from the log."""
    reading_until: float = 0.0
    """If above 0, the owner of the epoch is reading the budget, and no other process starts before this
    time."""
    spent: Amounts = Amounts()
    """The cost of the calls that were settled."""
    held: Mapping[str, Hold] = {}
    settled: Mapping[str, Amounts] = {}
    """Calls that ended while the state was being read."""
    refused: int = 0
    """The smallest refused need that was within the cap, in billionths of a dollar.

    It is 0 if a call has been admitted since.
    """


LOST = BudgetState()


class Admission(Enum):
    """The outcome of a request to reserve money."""

    HELD = auto()
    WAIT = auto()
    """Other calls hold the remaining budget."""
    REFUSED = auto()
    LOST = auto()
    """The budget must be read from the log."""
    READING = auto()
    """Another call is reading the budget from the log."""


def reserve(
    state: BudgetState | None,
    now: float,
    budget: Budget,
    call_id: str,
    worst: Amounts,
    need: Need | None = None,
    agents: int = 0,
) -> tuple[BudgetState, tuple[Admission, str, Amounts]]:
    """Reserve the cost of a call. Without `need`, only its whole worst case is accepted.

    `agents` is the number of agents that work on this budget, including the caller; 0 if it is unknown.

    Returns:
        The new state, which has the hold; and the answer, the state's epoch and what is spent.
    """
    state = _seen(state, now)
    if not state.epoch:
        return state, (Admission.LOST, "", Amounts())
    if state.reading_until:
        return state, (Admission.READING, "", Amounts())
    running = [hold.worst for hold in state.held.values() if hold.until > now]
    spent = _spent(state, now)
    taken = total(spent, running)
    need = need or Need(worst, worst)
    admission = Admission.HELD
    usual, least = (shortened(amounts, spent, budget) for amounts in (need.usual, need.least))
    if exceeds(spent + least, budget):
        admission = Admission.REFUSED
        if not exceeds(least, budget):
            state = msgspec.structs.replace(
                state, refused=min(least.nano_usd, state.refused or least.nano_usd)
            )
    elif running and exceeds(taken + usual, budget):
        admission = Admission.WAIT
    else:
        idle = max(0, agents - len(running))
        if need.with_limit is not None:
            kept = [need.with_limit] * (idle - 1) if idle else [worst, *running]
            if exceeds(msgspec.structs.replace(total(taken + worst, kept), ms=0), budget):
                worst = _lowest(worst, need.with_limit)  # an earlier scope may have granted less
            else:
                usual = msgspec.structs.replace(worst, ms=usual.ms)
        units = map(msgspec.structs.astuple, (cap_of(budget), taken, usual, worst))
        nano_usd, tokens, ms = map(partial(_granted, idle), *units, strict=True)
        # Nothing is sent before `confirm`, so until then the call has cost nothing.
        hold = Hold(Amounts(nano_usd=nano_usd, tokens=tokens, ms=ms), _lease_end(now, ms), Amounts())
        state = msgspec.structs.replace(state, held={**state.held, call_id: hold}, refused=0)
    return state, (admission, state.epoch, spent)


def _spent(state: BudgetState, now: float) -> Amounts:
    lost = (hold.estimate or hold.worst for hold in state.held.values() if hold.until <= now)
    return total(state.spent, lost)


class Room(NamedTuple):
    """What is left of a budget, and the smallest need that it has refused, in billionths of a dollar."""

    left: int
    refused: int
    """As in `BudgetState`."""


def room(state: BudgetState | None, now: float, budget: Budget) -> tuple[BudgetState, Room]:
    """Return a budget's state, and the money that is not spent yet. Nothing is reserved.

    If Redis has lost the state, the whole budget counts as unspent.
    """
    state = _seen(state, now)
    return state, Room(cap_of(budget).nano_usd - _spent(state, now).nano_usd, state.refused)


def _granted(idle: int, cap: int, taken: int, usual: int, worst: int) -> int:
    """Return the amount that a call may hold of one cap. A cap of 0 means no limit.

    `idle` is the number of agents without a hold, including the caller; 0 if it is unknown.
    """
    if not cap:
        return worst
    free = cap - taken
    share = free // idle if idle else usual + (free - 2 * usual) // SHARES
    return min(worst, free, max(usual, share))


def _lowest(one: Amounts, other: Amounts) -> Amounts:
    return Amounts(
        nano_usd=min(one.nano_usd, other.nano_usd),
        tokens=min(one.tokens, other.tokens),
        ms=min(one.ms, other.ms),
    )


def _lease_end(now: float, ms: int) -> float:
    return now + min(ms / 1000, LEASE_SECONDS) + GRACE_SECONDS


def renew(
    state: BudgetState | None, now: float, call_id: str, estimate: Amounts | None = None
) -> tuple[BudgetState, None]:
    state = _seen(state, now)
    if (hold := state.held.get(call_id)) is None:
        return state, None
    renewed = Hold(hold.worst, _lease_end(now, hold.worst.ms), estimate)
    return msgspec.structs.replace(state, held={**state.held, call_id: renewed}), None


def shortened(worst: Amounts, spent: Amounts, budget: Budget) -> Amounts:
    """Return a call's worst case, with its time limited to the seconds that are left of the budget."""
    left = cap_of(budget).ms - spent.ms
    if 0 < left < worst.ms:
        return msgspec.structs.replace(worst, ms=left)
    return worst


def confirm(
    state: BudgetState | None, now: float, call_id: str, epoch: str, estimate: Amounts | None = None
) -> tuple[BudgetState, bool]:
    """Check that a call's reservation still exists, and renew it. Return the state, and whether it does.

    It does not if it has expired, or if the budget's state was lost or rebuilt since `epoch`. The call must
    not be made then.
    """
    state = _seen(state, now)
    hold = state.held.get(call_id)
    if state.reading_until or state.epoch != epoch or hold is None or hold.until <= now:
        return state, False
    return renew(state, now, call_id, estimate)[0], True


def settle(state: BudgetState | None, now: float, call_id: str, spent: Amounts) -> tuple[BudgetState, None]:
    """Replace a call's reservation with its real cost, and return the budget's new state.

    If the call has no reservation, its cost is already counted, or will be read from the `jobs` topic.
    """
    state = _seen(state, now)
    if state.reading_until:
        return msgspec.structs.replace(state, settled={**state.settled, call_id: spent}), None
    if call_id not in state.held:
        return state, None
    held = {name: hold for name, hold in state.held.items() if name != call_id}
    return msgspec.structs.replace(state, spent=state.spent + spent, held=held), None


def begin_reading(
    state: BudgetState | None, now: float, epoch: str, seconds: float
) -> tuple[BudgetState, bool]:
    """Claim the right to rebuild a lost budget state from the `jobs` topic, for `seconds`.

    Return the new state, and whether the claim succeeded. It fails if the state is not lost, or another
    worker is rebuilding it.
    """
    state = _seen(state, now)
    if state.epoch:
        return state, False
    return BudgetState(epoch=epoch, reading_until=now + seconds), True


def end_reading(
    state: BudgetState | None, now: float, epoch: str, ledger: Ledger | None
) -> tuple[BudgetState, bool]:
    """Finish rebuilding a lost budget state from the `ledger` that was read from the `jobs` topic.

    Return the new state, and whether it was rebuilt. It is not if the claim `epoch` from `begin_reading` is
    gone, or if `ledger` is None because reading has failed.
    """
    state = _seen(state, now)
    if state.epoch != epoch or not state.reading_until:
        return state, False
    if ledger is None:
        return LOST, False
    spent = ledger.spent
    held = {}
    for call_id, call in ledger.open.items():
        if call_id in state.settled:
            spent += state.settled[call_id]
        else:
            until = min(call.until / 1000, _lease_end(now, call.worst.ms))
            held[call_id] = Hold(call.worst, until, call.estimate)
    return BudgetState(epoch=epoch, spent=spent, held=held), True


def _seen(state: BudgetState | None, now: float) -> BudgetState:
    if state is None or 0 < state.reading_until <= now:
        return LOST
    return state
