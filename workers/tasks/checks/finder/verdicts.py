"""Decides whether a campaign's changes make its count fall. Pure."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from codeconvoy.schemas.job.campaign.task_goal import count_of
from codeconvoy.schemas.problems import Problem
from codeconvoy.workers.tasks.checks.finder.census import Census, Counted
from codeconvoy.workers.tasks.checks.finder.listed_problems import is_syntax_error

MAX_SHOWN = 30
_HIDES = "with this change the finder stops early, so it hides problems:"


class ClaimedChange(NamedTuple):
    """A proposal, as far as the finder's rule needs it."""

    claims: frozenset[int]
    paths: Collection[str]
    """The files that it changes."""
    written: Collection[tuple[str, int]] = ()
    """The paths and numbers of the lines that it has written."""
    is_groundwork: bool = False


class Miss(NamedTuple):
    """The reason why a change does not land."""

    reason: str
    problems: Sequence[Problem] = ()
    is_obsolete: bool = False
    """Its problems are gone without it, so its agent has nothing left to do."""

    @property
    def output(self) -> str:
        more = [f"and {len(self.problems) - MAX_SHOWN:,} more"] if len(self.problems) > MAX_SHOWN else []
        return "\n".join((*map(str, self.problems[:MAX_SHOWN]), *more))


def judge_change(before: Census, after: Census, change: ClaimedChange) -> Miss | None:
    """Return why a change must not land; None if it may."""
    new, fixed = [listed.problem for listed in after.beyond(before)], list(before.beyond(after))
    if stops := _new_syntax_errors(before, new, change):
        return Miss(_HIDES, stops)
    if _stops_finder(before, after, fixed, new, change):
        return Miss(_HIDES, new)
    if change.is_groundwork:
        return None
    own = [listed.problem for listed in before.problems if listed.is_claimed(change.claims)]
    if change.claims and not own and not before.is_partial:
        is_useful = len(after) < len(before)
        return None if is_useful else Miss("others have fixed its problems meanwhile", is_obsolete=True)
    if own and not any(listed.is_claimed(change.claims) for listed in fixed):
        return Miss("this change fixes none of its problems. The finder still lists:", own)
    if len(after) > len(before) and not _were_hidden(before, after, len(fixed), new, change):
        return Miss(f"this change fixes {count_of(len(fixed))}, but adds {len(new):,}:", new)
    return None


def _new_syntax_errors(before: Census, new: Sequence[Problem], change: ClaimedChange) -> list[Problem]:
    """A finder that stops early anyway, as a compiler does, sees still less of a file that it can't parse."""
    broken = {listed.problem.path for listed in before.problems if is_syntax_error(listed.problem)}
    return [
        problem
        for problem in new
        if problem.path in change.paths and problem.path not in broken and is_syntax_error(problem)
    ]


def _stops_finder(
    before: Census, after: Census, gone: Sequence[Counted], new: Sequence[Problem], change: ClaimedChange
) -> bool:
    """Return whether the finder gets less far with a change."""
    are_all_gone = len(gone) == len(before)
    are_own = all(listed.is_claimed(change.claims) or listed.problem.path in change.paths for listed in gone)
    if after.is_partial and not before.is_partial:
        # The next tool of a chain may stop early, too.
        is_next_tool = bool(gone) and are_all_gone and are_own and before.may_be_chain
        return not is_next_tool or _written_problems(after, new, change) > 0
    # An earlier tool of a chain fails now: of the whole list, only new problems in its own files are left.
    return are_all_gone and not are_own and bool(new) and all(problem.path in change.paths for problem in new)


def _were_hidden(
    before: Census, after: Census, gone: int, new: Sequence[Problem], change: ClaimedChange
) -> bool:
    """Return whether a change has only let the finder get further, as past a syntax error or a first tool."""
    if not gone:
        return False
    reaches_further = any(problem.path not in change.paths for problem in new)
    are_in_old_lines = _written_problems(after, new, change) <= gone
    if before.is_partial:
        return reaches_further or are_in_old_lines or not after.is_partial
    return gone == len(before) and (reaches_further or (before.may_be_chain and are_in_old_lines))


def _written_problems(after: Census, new: Sequence[Problem], change: ClaimedChange) -> int:
    """Count the new problems in the lines that a change has written, and those that equal them."""
    identities = {problem.identity for problem in new}
    written = (
        listed.problem
        for listed in after.problems
        if (listed.problem.path, listed.problem.line) in change.written
    )
    return sum(problem.identity in identities for problem in written)


def all_fix_their_own(before: Census, after: Census, changes: Sequence[ClaimedChange]) -> bool:
    """Return whether one run shows that each of several changes may land. If not, they are judged apart."""
    if before.is_partial or after.is_partial or any(after.beyond(before)):
        return False
    removed = list(before.beyond(after))

    def has_own_fix(change: ClaimedChange) -> bool:
        fixed = (
            listed
            for listed in removed
            if listed.is_claimed(change.claims) and listed.problem.path in change.paths
        )
        # A fix in a file that two of them change may be either's, unless only one was given that problem.
        others = [other for other in changes if other is not change]
        return any(not any(listed.is_claimed(other.claims) for other in others) for listed in fixed)

    return all(map(has_own_fix, changes))
