"""Finds why a plain `convoy retry` can't continue an ended job, such as an open question or its budget.

The advice for a result and the advice for a group both use these reasons.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

import msgspec

from codeconvoy.schemas.budget import name_group_budget
from codeconvoy.schemas.ids import SHORT_ID
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.state import JobState, Stage, TaskState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import ResultFacts
from codeconvoy.schemas.text.advice import qualify_group


class Obstacles(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The reasons why a plain `convoy retry` would stop as the job did. Goals are named by their full ids."""

    asking_goals: tuple[str, ...] = ()
    blocked_goals: tuple[str, ...] = ()
    goals_to_repair: tuple[str, ...] = ()
    ceiling: str = ""
    lacks_budget: bool = False
    spent_group: str = ""
    """Its group, if the budget of that has stopped it."""
    lacks_carried_goals: bool = False

    def add_to(self, facts: ResultFacts, settled: Collection[str] = ()) -> ResultFacts:
        """Return `facts` with these obstacles filled in, so that `next_step` can advise a command.

        The goals in `settled` are left out, since later jobs have finished them.
        """

        def first(goals: Sequence[str]) -> str:
            return next((goal[:SHORT_ID] for goal in goals if goal not in settled), "")

        return replace(
            facts,
            has_work_left=True,
            asking_goal=first(self.asking_goals),
            blocked_goal=first(self.blocked_goals),
            goal_to_repair=first(self.goals_to_repair),
            ceiling=self.ceiling,
            lacks_budget=self.lacks_budget,
            lacks_group_budget=bool(self.spent_group),
            group=self.spent_group or facts.group,
            lacks_carried_goals=self.lacks_carried_goals,
        )


def find_obstacles(job: JobState, continued: Collection[str] = ()) -> Obstacles:
    """Return what keeps an ended job from being retried, such as an unanswered question or a spent budget.

    The questions of the tasks in `continued` don't count, since later jobs have taken those tasks over.
    """
    left = [state for state in job.tasks.values() if state.unit and not state.is_dropped]
    asked = [state for state in left if state.open_question and state.task.task_id not in continued]
    if job.spec and job.spec.until:  # a campaign hands the problems of a blocked task out again
        asked = []
    author = _author_to_repair(job)
    group = job.membership.group.name if job.membership.group else ""
    is_spent = job.status is JobStatus.BUDGET_EXHAUSTED and not job.closing.ceiling
    # Old logs name the group's budget only in the reason.
    is_group_spent = is_spent and (job.closing.group_usd > 0 or name_group_budget(group) in job.reason)
    return Obstacles(
        asking_goals=tuple(state.task.goal_id for state in asked if not state.blocker),
        blocked_goals=tuple(state.task.goal_id for state in asked if state.blocker),
        goals_to_repair=(author.task.goal_id,) if author else (),
        ceiling=job.closing.ceiling,
        lacks_budget=is_spent and not is_group_spent,
        spent_group=qualify_group(job.owner, group) if is_group_spent else "",
        lacks_carried_goals=job.purpose.is_update and not is_spent and bool(lacking_goals(job)),
    )


def _author_to_repair(job: JobState) -> TaskState | None:
    """Return the last author of a retry if that retry has only repeated a failing check."""
    retried = job.spec.retry.tasks if job.spec else ()
    if job.status is not JobStatus.FAILED or not retried or not all(task.is_done for task in retried):
        return None
    if any(unit.stage is not Stage.DONE for unit in job.units.values()):
        return None
    if (checked := last_check(job)) is None or checked.passed or not checked.executed:
        return None
    authors = (job.tasks[task_id] for unit in job.units.values() if not unit.path for task_id in unit.authors)
    return max(authors, key=lambda state: state.number, default=None)
