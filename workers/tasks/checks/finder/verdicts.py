"""Decides whether a campaign's changes make its count fall. Pure."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from codeconvoy.schemas.job.campaign.goals import count_of
from codeconvoy.schemas.problems import Problem
from codeconvoy.workers.tasks.checks.finder.census import Census

MAX_SHOWN = 30


class ClaimedChange(NamedTuple):
    """A proposal, as far as the finder's rule needs it."""

    claims: frozenset[int]
    paths: Collection[str]
    """The files that it changes."""


class Miss(NamedTuple):
    """The reason why a change does not land."""

    reason: str
    problems: Sequence[Problem] = ()
    is_obsolete: bool = False
    """Its problems are gone without it, so its agent has nothing left to do."""

    @property
    def output(self) -> str:
        """The first problems, one a line."""
        more = [f"and {len(self.problems) - MAX_SHOWN:,} more"] * (len(self.problems) > MAX_SHOWN)
        return "\n".join((*map(str, self.problems[:MAX_SHOWN]), *more))


def judge_change(before: Census, after: Census, change: ClaimedChange) -> Miss | None:
    """Return why a change must not land; None if it may."""
    new, gone = [one.problem for one in after.beyond(before)], list(before.beyond(after))
    if after.is_partial and not before.is_partial:
        return Miss("with this change the finder stops early, so it hides problems:", new)
    own = [one.problem for one in before.problems if one.is_claimed(change.claims)]
    if change.claims and not own and not before.is_partial:
        is_useful = len(after) < len(before)
        return None if is_useful else Miss("others have fixed its problems meanwhile", is_obsolete=True)
    if own and not any(one.is_claimed(change.claims) for one in gone):
        return Miss("this change fixes none of its problems. The finder still lists:", own)
    if len(after) > len(before) and not _were_hidden(before, after, len(gone), new, change):
        return Miss(f"this change fixes {count_of(len(gone))}, but adds {len(new):,}:", new)
    return None


def _were_hidden(
    before: Census, after: Census, gone: int, new: Sequence[Problem], change: ClaimedChange
) -> bool:
    """Return whether a change has only let the finder get further, as past a syntax error or a first tool."""
    if not gone:
        return False
    reaches_further = any(problem.path not in change.paths for problem in new)
    if before.is_partial:
        return reaches_further or not after.is_partial
    return reaches_further and gone == len(before)


def all_fix_their_own(before: Census, after: Census, changes: Sequence[ClaimedChange]) -> bool:
    """Return whether one run shows that each of several changes may land. If not, they are judged apart."""
    if before.is_partial or after.is_partial or any(after.beyond(before)):
        return False
    gone = list(before.beyond(after))

    def has_own_fix(change: ClaimedChange) -> bool:
        fixed = (one for one in gone if one.is_claimed(change.claims) and one.problem.path in change.paths)
        # A fix in a file that two of them change may be either's, unless only one was given that problem.
        others = [other for other in changes if other is not change]
        return any(not any(one.is_claimed(other.claims) for other in others) for one in fixed)

    return all(map(has_own_fix, changes))
