"""Judges the result of `make demo` in a fresh clone, and explains it to a reader who is new to codeconvoy."""

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping
from enum import StrEnum

from rich.console import Console
from rich.table import Table

from codeconvoy.orchestrator.admin.audit.report import Report
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.ui.demo.repository import check_fresh_clone
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.reasons import FailsAtGate, FailsInCheckout

BREAKING_ROLE = "ruff-imports"
"""Its fix removes imports that the package's tests need."""


class GoalEnd(StrEnum):
    LANDED = "on the branch"
    KEPT_OUT = "kept out"
    UNFINISHED = "unfinished"


async def conclude(job: JobState, audited: Report, console: Console) -> list[str]:
    """Print the last screen. Return the ways in which the job differs from a successful demo."""
    if job.spec is None or job.published is None or not job.published.commits:
        return [f"the job ended as {job.status}, without a branch: {job.reason}"]
    view = JobView(job)
    goals = goals_now(view)
    branch = job.published.branch
    passed, verdict = await check_fresh_clone(job.spec.repository, branch, str(job.spec.check))
    ends = {goal.role: _end_of(goal) for goal in goals}
    editors = Counter(path for paths in view.files_changed.values() for path in sorted(paths))
    shared = [path for path, count in editors.most_common() if count > 1]

    console.print(f"\n{len(goals)} agents worked on simplejson at the same time, each in its own sandbox.")
    console.print("A change reached the branch only after it had passed simplejson's own tests.\n")
    table = Table(box=None, show_header=False)
    for goal in goals:
        end = ends[goal.role]
        detail = "its edit breaks the tests" if end is GoalEnd.KEPT_OUT else plain(goal.detail)
        table.add_row(goal.title, f"{end}: {detail}", style="green" if end is GoalEnd.LANDED else "yellow")
    console.print(table)
    console.print(f"\nBranch       {branch}, {counted(job.published.commits, 'commit')}")
    if shared:
        most = f"{shared[0]} by {editors[shared[0]]}"
        console.print(f"Merged       {counted(len(shared), 'file')} edited by several agents, {most}")
    console.print(f"Fresh clone  {plain(verdict)}")
    if audited.clean:
        console.print("Audit        every accepted edit is on the branch, exactly once")
    command = shlex.join(("git", "-C", job.spec.repository, "log", "-p", f"main..{branch}"))
    console.print(f"\nRead the changes:\n  {command}", soft_wrap=True)

    problems = list(unexpected(ends, sum(job.tally.resolved.values()), passed=passed))
    if audited.clean and not problems:
        console.print("\nThe demo went as planned. Its agents are ruff's automatic fixes, and one of them")
        console.print("removes imports that are still needed. It was sent the failing tests, but only")
        console.print("an agent such as Claude Code or Codex can act on them. To use one: README.md.")
    return problems


def _end_of(goal: GoalView) -> GoalEnd:
    if goal.status is GoalStatus.READY:
        return GoalEnd.LANDED
    if any(isinstance(task.state.coded_reason, FailsInCheckout | FailsAtGate) for task in goal.authors):
        return GoalEnd.KEPT_OUT
    return GoalEnd.UNFINISHED


def unexpected(ends: Mapping[str, GoalEnd], merges: int, *, passed: bool) -> Iterator[str]:
    """Yield the demo's problems. `ends` is by role, and `passed` is the fresh clone's verdict."""
    for role, end in ends.items():
        expected = GoalEnd.KEPT_OUT if role == BREAKING_ROLE else GoalEnd.LANDED
        if end is not expected:
            yield f"the work of {role} is {end}, but should be {expected}"
    if not merges:
        yield "no concurrent edits were merged"
    if not passed:
        yield "the branch fails the tests in a fresh clone"
