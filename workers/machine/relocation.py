"""Lets a running task move to another worker, if a failure may be the fault of this one.

Nothing in a failure shows that: a script whose tool is missing exits with any status. So code that is about
to blame the work calls `suspect_worker` first. That raises `Relocated` if another worker can be tried, and
otherwise returns, so that the failure counts. If the same step succeeds there, `note_success` reports that
to the workers on which it has failed.

A task may also move only because another worker has more programs. That one may lack others, so such a try
does not count against the first worker, and the task returns to it if the second one is suspected.

The pool engine sets a `Relocation` for each task. Outside a task, these functions do nothing.
"""

from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

import msgspec

from codeconvoy.schemas.errors import Relocated

WHOLE_TASK = "the task"
"""The step of a failure that no narrower one describes."""
MAX_WORKERS = 3
"""The most workers on which a task fails before its failure counts."""
QUICK_SECONDS = 10.0
"""A third worker is tried only if the task has failed on the first within this time."""

type SelfTest = Callable[[], Awaitable[bool]]
"""Repeats a failed step without any cost or effect for its job, and returns whether it succeeds."""


class FailedTry(msgspec.Struct, frozen=True):
    """A step of a task that has failed on one worker."""

    worker: str
    instance: str
    """The name of the worker's process, by default its host and process id."""
    step: str
    seconds: float
    among: tuple[str, ...] = ()
    """The workers with further programs, if these are the only reason to move."""


@dataclass(frozen=True, slots=True)
class Suspicion:
    """A failed step that may be this worker's fault, and for which the task moves to another worker."""

    step: str
    reason: str
    self_test: SelfTest | None = None
    among: tuple[str, ...] = ()


@dataclass(slots=True)
class Relocation:
    """Tracks on which workers a running task has failed, and to which other workers it could still move.

    The pool engine creates one for each run of a task, and the functions of this module find it in the
    context.
    """

    earlier: Sequence[FailedTry] = ()
    other_workers: Callable[[], Collection[str]] = tuple
    on_success: Callable[[FailedTry], None] = lambda failed: None
    """Receives each earlier try whose step has succeeded here."""
    check_cache: Callable[[], None] = lambda: None
    """Raises `CacheEmptied` if that explains a failure, which then needs no other worker."""
    instance: str = ""
    """The name of this worker's process."""
    with_more_programs: Callable[[], Collection[str]] = tuple
    """Returns those of the other workers that have a program which this one lacks."""
    suspicion: Suspicion | None = None
    has_failed: bool = False
    decided: set[str] = field(default_factory=set)
    """The steps that have failed or succeeded here."""
    probed: set[str] = field(default_factory=set)
    """The services that were passed to `claim_probe`."""

    @property
    def is_possible(self) -> bool:
        suspected = [failed for failed in self.earlier if not failed.among]
        was_slow = any(failed.seconds > QUICK_SECONDS for failed in suspected)
        if was_slow or len(suspected) + 1 >= MAX_WORKERS:
            return False
        return bool(_untried(self.other_workers(), suspected))

    def untried_with_more_programs(self) -> list[str]:
        if len(self.earlier) + 1 >= MAX_WORKERS:
            return []
        return _untried(self.with_more_programs(), self.earlier)


_CURRENT = ContextVar[Relocation | None]("relocation", default=None)


def next_workers(workers: Collection[str], tries: Sequence[FailedTry]) -> list[str]:
    """Return those of the `workers` to which a task may be sent after its failed `tries`.

    Usually these are the workers on which it has not failed. The module's docstring has the two exceptions,
    for a task that moves only because another worker has more programs.
    """
    if tries and tries[-1].among:
        return sorted(set(workers).intersection(tries[-1].among))
    suspected = [failed for failed in tries if not failed.among]
    if unsuspected := _untried([failed.worker for failed in tries], suspected):
        return sorted(set(workers).intersection(unsuspected))
    return _untried(workers, tries)


def _untried(workers: Collection[str], tries: Sequence[FailedTry]) -> list[str]:
    return sorted(set(workers).difference(failed.worker for failed in tries))


@contextmanager
def relocatable(relocation: Relocation) -> Iterator[None]:
    token = _CURRENT.set(relocation)
    try:
        yield
    finally:
        _CURRENT.reset(token)


def current_relocation() -> Relocation:
    return _CURRENT.get() or Relocation()


def suspect_worker(
    step: str, reason: str, self_test: SelfTest | None = None, *, among: Sequence[str] = ()
) -> None:
    """Report a failed step that may be this worker's fault. Raise `Relocated` if another worker can try it.

    If this returns, no other worker is left, and the failure counts. `among` limits the move to workers with
    more programs (see `untried_with_more_programs`), if nothing else points to this worker.

    Raises:
        Relocated: another worker gets the task.
        CacheEmptied: the task is repeated.
    """
    relocation = current_relocation()
    relocation.check_cache()
    relocation.has_failed = True
    relocation.decided |= {step, WHOLE_TASK}
    if among or relocation.is_possible:
        relocation.suspicion = Suspicion(step, reason, self_test, tuple(among))
        raise Relocated(step, reason)


def has_failed_elsewhere(step: str) -> bool:
    """Return whether this step of the running task has failed on another worker, and has not yet run here."""
    relocation = current_relocation()
    return step not in relocation.decided and any(failed.step == step for failed in relocation.earlier)


def claim_probe(service: str) -> bool:
    """Return whether the running task may try a service although the fleet regards it as unavailable.

    A task that has moved here may do so once for each service: perhaps only its former worker can't reach it.
    """
    relocation = current_relocation()
    is_first = service not in relocation.probed
    relocation.probed.add(service)
    return is_first and bool(relocation.earlier)


def with_workers(reason: str) -> str:
    """Add to the reason of a failure the workers on which the running task has failed, if it has moved."""
    relocation = current_relocation()
    if not (relocation.earlier and relocation.has_failed):
        return reason
    instances = dict.fromkeys((*(failed.instance for failed in relocation.earlier), relocation.instance))
    return f"{reason}\nTried on: {', '.join(instances)}"


def note_success(step: str) -> None:
    if has_failed_elsewhere(step):
        relocation = current_relocation()
        relocation.decided.add(step)
        for failed in relocation.earlier:
            if failed.step == step:
                relocation.on_success(failed)
