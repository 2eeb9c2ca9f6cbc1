"""Decides whether a campaign's changes are fixes. Pure.

A change must break no test, and remove more problems than it causes. It causes the new problems in the lines
that it writes. A new problem in any other line was there before, and the change only reveals it: a true
`-> str | None` shows which callers forget None. So the count may rise, but never back to an earlier list.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from codeconvoy.schemas.job.campaign.task_goal import count_of
from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.schemas.workspace.landing import MAX_CHECK_OUTPUT_CHARS
from codeconvoy.workers.campaigns.census import Census, Counted
from codeconvoy.workers.campaigns.listed_problems import is_syntax_error

MAX_SHOWN = 30
FEW_REVEALED = 10
"""If a fix reveals at most this many problems, they go back to its agent. More become new tasks."""
_HIDES = "with this change the finder stops early, so it hides problems:"
_RETURNS = (
    "this change undoes an earlier fix: with it, the finder lists the same problems as before that fix. "
    "Fix your problems without bringing these back:"
)


class ClaimedChange(NamedTuple):
    """A proposal of a campaign's task: the problems given to the task, and the lines that it edits."""

    claims: frozenset[int]
    paths: Collection[str]
    """The files that it changes."""
    written: Collection[tuple[str, int]] = ()
    """The paths and numbers of the lines that it has written."""
    knows_revealed: bool = False
    """See `Quota.knows_revealed`."""
    is_groundwork: bool = False
    earlier_lists: Collection[int] = ()
    """See `Quota.earlier_lists`."""


class Miss(NamedTuple):
    """Why a campaign's change is not accepted as a fix, with the problems to show to its agent."""

    reason: str
    problems: Sequence[Problem] = ()
    is_obsolete: bool = False
    """Its problems are gone without it, so its agent has nothing left to do."""
    has_revealed: bool = False
    """See `CheckFailed.has_revealed`."""

    @property
    def output(self) -> str:
        more = [f"and {len(self.problems) - MAX_SHOWN:,} more"] if len(self.problems) > MAX_SHOWN else []
        shown = self.problems[:MAX_SHOWN]
        whole = "\n".join((*(problem.diagnostic for problem in shown), *more))
        # Of a longer output the agent would get only the end.
        if len(whole) <= MAX_CHECK_OUTPUT_CHARS:
            return whole
        return "\n".join((*map(str, shown), *more))


def judge_change(before: Census, after: Census, change: ClaimedChange) -> Miss | None:
    """Return why a change must not land; None if it may."""
    new = [listed.problem for listed in after.beyond(before)]
    fixed = list(before.beyond(after))
    if stops := _new_syntax_errors(before, new, change):
        return Miss(_HIDES, stops)
    if _stops_finder(before, after, fixed, new, change):
        return Miss(_HIDES, new)
    if change.is_groundwork:
        return None
    own = [listed.problem for listed in before.problems if listed.is_claimed(change.claims)]
    if change.claims and not own and not before.is_partial:
        is_useful = len(after) < len(before)
        if is_useful:
            return None
        return Miss("others have fixed its problems meanwhile", is_obsolete=True)
    if own and not any(listed.is_claimed(change.claims) for listed in fixed):
        return Miss("this change fixes none of its problems. The finder still lists:", own)
    if _breaks_tests(before, after, len(fixed)):
        return Miss(
            "this change is no fix: tests fail with it that do not fail without it. The finder now lists:",
            new,
        )
    # A change that only removes problems is no step of a circle, even if a person has brought them back.
    if new and after.digest in change.earlier_lists:
        return Miss(_RETURNS, new)
    # Without problems of its own a change may come after the campaign's end, when nobody would fix the rest.
    caused = _caused(after, new, change) if own else new
    if caused and len(caused) + (1 if own else 0) > len(fixed):
        if _were_hidden(before, after, len(fixed), new, change):
            return None
        return _no_fix(len(fixed), caused)
    if len(caused) < len(new) <= FEW_REVEALED and not (change.knows_revealed or before.is_partial):
        reason = (
            f"this change fixes {count_of(len(fixed))}, and reveals {len(new):,} more. Keep it, and fix "
            "these too. Those that you leave become new tasks:"
        )
        return Miss(reason, new, has_revealed=True)
    return None


def _no_fix(removed: int, caused: Sequence[Problem]) -> Miss:
    reason = f"this change is no fix: it removes {count_of(removed)}, but adds {len(caused):,}"
    return Miss(
        f"{reason}. Editing a line that is still listed does not count. The finder now lists:", caused
    )


def _breaks_tests(before: Census, after: Census, gone: int) -> bool:
    """Return whether a test newly fails, unless the finder did not get as far as that test before."""
    was_stopped_by_linter = before.may_be_chain and gone == len(before) and not before.failed_tests
    return bool(after.failed_tests - before.failed_tests) and not (before.is_partial or was_stopped_by_linter)


def _new_syntax_errors(before: Census, new: Sequence[Problem], change: ClaimedChange) -> list[Problem]:
    """Return the syntax errors in changed files that had none. They may hide problems from the finder."""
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
        return not is_next_tool or bool(_in_written_lines(after, new, change))
    # An earlier tool of a chain fails now: of the whole list, only new problems in its own files are left.
    suspects = new if before.may_be_chain else _caused(after, new, change)
    in_own_files = sum(1 for problem in suspects if problem.path in change.paths)
    return are_all_gone and not are_own and 0 < in_own_files == len(new)


def _were_hidden(
    before: Census, after: Census, gone: int, new: Sequence[Problem], change: ClaimedChange
) -> bool:
    """Return whether a change has only let the finder get further, as past a syntax error or a first tool."""
    if not gone:
        return False
    reaches_further = any(problem.path not in change.paths for problem in new)
    are_in_old_lines = len(_in_written_lines(after, new, change)) < gone
    if before.is_partial:
        return reaches_further or are_in_old_lines or not after.is_partial
    return gone == len(before) and (reaches_further or (before.may_be_chain and are_in_old_lines))


def _caused(after: Census, new: Sequence[Problem], change: ClaimedChange) -> list[Problem]:
    """Return the new problems that a change is to blame for. Only a diagnostic of a line can be revealed."""
    diagnostics = [problem for problem in new if problem.is_about_line]
    others = (problem for problem in new if not problem.is_about_line)
    return [*_in_written_lines(after, diagnostics, change), *others]


def _in_written_lines(after: Census, new: Sequence[Problem], change: ClaimedChange) -> list[Problem]:
    """Return the new problems in the lines that a change has written.

    If several problems are equal, those in written lines count as the new ones.
    """
    unplaced = Counter(problem.identity for problem in new)
    written = []
    for problem in (listed.problem for listed in after.problems):
        if (problem.path, problem.line) in change.written and unplaced[problem.identity]:
            unplaced[problem.identity] -= 1
            written.append(problem)
    return written


def all_fix_their_own(before: Census, after: Census, changes: Sequence[ClaimedChange]) -> bool:
    """Return whether one finder run on several changes together shows that each of them may land.

    It does if no problem is new, and each change fixes a problem that only its own task was given. Otherwise
    the changes are judged one by one.
    """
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
