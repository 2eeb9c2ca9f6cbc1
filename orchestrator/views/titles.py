"""Names jobs and tasks by what they are about."""

import re
from collections.abc import Callable, Collection, Iterable

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.schemas.job.branch.carrying import describe_lacking
from codeconvoy.schemas.job.life_cycle.ending import count_carried, count_of_done, describe_undone_units
from codeconvoy.schemas.job.life_cycle.outcome import requested_units
from codeconvoy.schemas.job.state import JobState, Stage, TaskState, Unit
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.proposals import BRANCH_CHANGE
from codeconvoy.schemas.results import Overlap, PullRequestLink
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.titles import title_of

MAX_GOAL_CHARS = 60
_TITLES_SHOWN = 3
_SERVER = re.compile(r"\w+://[^/]+/|[^/:]+:(?!//)")

# Formats by the label of a task's work.
_SUBJECTS_WITH_PATH = {"tests": "tests for {goal}"}
_SUBJECTS = _SUBJECTS_WITH_PATH | {
    "edit": "{goal}",
    "review": "review of {goal}",
    "arbitration": "arbitration of {goal}",
    "preflight": "preflight",
    "plan": "plan",
    "setup": "setup",
    "find": "finder",
    "carry": "{goal}",
}
_TITLES = {
    "edit": "{about}",
    "review": "Review: {about}",
    "arbitration": "Arbitration: {about}",
    "tests": "Tests: {goal}",
    "preflight": "Trial run",
    "carry": "Carry: {about}",
}


def reason_of(job: JobState, count: str | None = None, listed: Collection[str] = ()) -> str:
    """Return why a job has ended, for people: goals are named by their text, not by number.

    `count` replaces the count of finished goals that was recorded at the job's end, which an undo or a retry
    outdates. `listed` has the unit ids of the goals to leave out, because the caller lists them itself.
    """
    reason = job.reason
    # The goals of a failed update may not have reached the result branch.
    if job.closing.remarks is not None and (job.status is JobStatus.SUCCEEDED or not job.purpose.is_update):
        reason = "; ".join((_summary_of_goals(job, count, listed), *job.closing.remarks)).lstrip(",; ")
    if job.spec is not None and (recorded := describe_lacking(Step(job))):
        return reason.replace(recorded, describe_lacking(Step(job), title_of))
    return reason


def reason_for_programs(job: JobState) -> str:
    """Return the recorded reason of a job, without the unfinished goals that the user has dropped."""
    if job.closing.remarks is None or job.purpose.is_update or not (dropped := _dropped_units(job)):
        return job.reason
    summary = count_of_done(job, dropped) + describe_undone_units(job, left_out=dropped)
    return "; ".join((summary, *job.closing.remarks))


def _dropped_units(job: JobState) -> set[str]:
    """Return the units that no count of goals includes. If all were dropped, the reason keeps them."""
    dropped = {state.unit for state in job.tasks.values() if state.is_dropped}
    return dropped if any(unit.unit_id not in dropped for unit in requested_units(job)) else set()


def _summary_of_goals(job: JobState, count: str | None, listed: Collection[str]) -> str:
    if job.spec is not None and job.purpose.is_update:
        # The recorded words sound as if the user's branch had changed.
        return f"{counted(count_carried(job), 'goal')} updated on the result branch to fit {job.spec.ref}"

    def name_of(unit: Unit) -> str:
        if not unit.authors:
            return unit.unit_id
        return f"“{subject_of(job.tasks[unit.authors[0]].task)}”"

    dropped = _dropped_units(job)
    if count is None:
        count = count_of_done(job, dropped)
    return count + describe_undone_units(job, name_of, {*dropped, *listed})


def relation_of(job: JobState) -> str:
    """Return how a job relates to earlier ones: `Update`, `Further goals`, `Follow-up` or `Retry`.

    The retry of one goal is stored as a follow-up. It is called `Retry` since it has no new message from a
    person.
    """
    if job.purpose.is_update:
        return "Update"
    if job.spec is None or not job.purpose.is_continuation:
        return "Further goals"
    tasks = job.spec.retry.tasks
    unread = (message for task in tasks for message in task.messages if message.number > task.delivered)
    return "Follow-up" if job.purpose.is_follow_up and any(message.by for message in unread) else "Retry"


def reply_command(state: TaskState) -> str:
    """Return the command that continues an agent that has asked a question, or is blocked."""
    verb = "tell" if state.blocker else "answer"
    return f'convoy {verb} {state.task.goal_id[:SHORT_ID]} "…"'


def label_of(state: TaskState) -> str:
    if state.name:
        return f"[{state.name}] {subject_of(state.task)}"
    return subject_of(state.task)


def subject_of(task: Task) -> str:
    """Return a short name for a task: its file, or the start of its goal.

    The name is empty for the tasks of the git worker and for the check.
    """
    if task.plan_scope and (progress := task.plan_scope.progress):
        return "comparison with the request" if progress.is_final else "review of the plan"
    subjects = _SUBJECTS_WITH_PATH if task.path else _SUBJECTS
    subject = subjects.get(kind_of(task.work).label, "{path}")
    return subject.format(path=task.subject, goal=short_goal(title_of(task.goal)))


def goal_of(spec: JobSpec) -> str:
    if spec.purpose.is_update:
        return f"Update to {spec.ref}"
    of_task = next((task.goal for task in spec.tasks if task.goal), "")
    # A follow-up inherits the goal of a whole job, but continues only some of its tasks.
    if spec.purpose.is_follow_up:
        return of_task or spec.goal
    return spec.goal or of_task


def title_goals(spec: JobSpec) -> list[str]:
    """Return the texts of the goals from which a job's title is made; at least one."""
    goals = [task.goal for task in listed_tasks(spec) if task.goal]
    # A retry or a follow-up inherits the goal of a whole job, but runs only some of its tasks.
    if goals and spec.purpose.is_continuation:
        return list(dict.fromkeys(goals))
    # The goal of a job with several is all of them, joined.
    return goals if goals and spec.goal in ("", "\n".join(goals)) else [goal_of(spec)]


def short_goal(title: str) -> str:
    line = first_line(title)
    if len(line) <= MAX_GOAL_CHARS:
        return line
    return f"{line[: MAX_GOAL_CHARS - 1]}…"


def quoted_titles(titles: Iterable[str]) -> str:
    """Return the first three titles, shortened and in quotes, as a list for a sentence."""
    return first_names([f"“{short_goal(title)}”" for title in dict.fromkeys(titles)], _TITLES_SHOWN)


def goal_title(task: Task) -> str:
    """Return the title of a task's goal: the path of its file, or else the heading of its text.

    A task that rebases earlier work has the title of that work.
    """
    path = task.carried.author.path if task.carried else task.path
    return path or title_of(task.goal)


def describe_overlap(overlap: Overlap) -> str:
    change = f"change {overlap.change}, " if overlap.change != BRANCH_CHANGE else ""
    return f"{overlap.path} ({change}{short_goal(overlap.title)})"


def describe_link(link: PullRequestLink) -> str:
    draft_note = "draft" if link.is_draft and not link.problem else ""
    notes = "; ".join(filter(None, (draft_note, link.note)))
    if link.url and notes:
        return f"{link.url} ({notes})"
    return link.url or notes


def first_line(text: str) -> str:
    """Return the first line of a text that is not blank.

    The line is not shortened. The board does that with CSS, so that no secret is cut in half before it is
    redacted.
    """
    return text.strip().partition("\n")[0]


def task_title(state: TaskState) -> str:
    """Return the heading of a task's page, such as `Review: Add paging`.

    Unlike `subject_of`, it is never empty, and the goal's title is not shortened.
    """
    task = state.task
    goal = title_of(task.goal)
    label = kind_of(task.work).label
    if subject_of(task) == "plan":
        return f"Plan: {title_of(task.terms.goal)}"
    if (title := _TITLES.get(label)) is None:
        return subject_of(task) or label.capitalize()
    return title.format(about=task.path or goal, goal=goal)


def repository_title(repository: str) -> str:
    """Return the name of a repository's folder, or the path of its URL, such as `acme/shop`."""
    name = repository.rstrip("/").removesuffix(".git").rstrip("/")
    if server := _SERVER.match(name):
        return name[server.end() :]
    return name.rpartition("/")[2]


def job_title(job: JobState, name_of: Callable[[str], str] = title_of) -> str:
    if job.spec is None:
        return job.job_id
    first, *others = title_goals(job.spec)
    return _with_others(name_of(first) or job.job_id, len(others))


def result_title(job: JobState, name_of: Callable[[str], str]) -> str:
    """Return the title of a job's result, such as `Add paging, and 2 more goals`.

    If the job has rebased the goals of earlier jobs, those count too. `name_of` makes a title from a goal's
    text.
    """
    units = [unit for unit in job.units.values() if unit.authors and unit.stage is Stage.DONE]
    tasks = [job.tasks[unit.authors[0]].task for unit in units]
    goals = list(dict.fromkeys(task.goal for task in tasks if task.goal))
    if not (goals and any(task.carried for task in tasks)):
        return job_title(job, name_of)
    return _with_others(name_of(goals[0]), len(goals) - 1)


def _with_others(title: str, others: int) -> str:
    if others > 0:
        return f"{title}, and {counted(others, 'more goal')}"
    return title
