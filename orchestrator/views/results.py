"""The result of a job: what is on its branch, and why the rest is not."""

from collections import Counter
from dataclasses import dataclass

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.delay_causes import cause_of
from codeconvoy.schemas.job.needs import unmet_needs
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.written_tests import KeptTests, kept_tests
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.messages import AgentQuestion
from codeconvoy.schemas.proposals import BRANCH_CHANGE
from codeconvoy.schemas.results import Overlap, PullRequestLink, Tested, Worked
from codeconvoy.schemas.tasks import (
    AddTestsWork,
    CheckWork,
    EditWork,
    PlanWork,
    RevertWork,
    ReviewWork,
    Task,
    TestWork,
    TrialWork,
)

MAX_GOAL_CHARS = 60
"""Of a goal that stands for its task."""


@dataclass(frozen=True, slots=True)
class RoleTrouble:
    """A cause that delays tasks of a role, or made them fail."""

    role: str
    status: TaskStatus
    """Of the tasks: open ones are tried again."""
    tasks: int
    reason: str

    def __str__(self) -> str:
        """Such as `generator: 12 tasks delayed: openai: HTTP 503`."""
        word = "delayed" if self.status.is_open else self.status
        return f"{self.role}: {self.tasks} task{'s' * (self.tasks > 1)} {word}: {self.reason}"


def troubles_of(job: JobState) -> list[RoleTrouble]:
    """What keeps tasks from being done, a line for each cause: open tasks first, then the most frequent."""
    counted, reasons = Counter[tuple[str, TaskStatus, str]](), dict[tuple[str, TaskStatus, str], str]()
    for state in job.tasks.values():
        if state.status is not TaskStatus.DONE and (reason := trouble_of(state)):
            key = state.task.role, state.status, cause_of(reason)
            counted[key] += 1
            reasons[key] = reason
    found = [RoleTrouble(key[0], key[1], count, reasons[key]) for key, count in counted.most_common()]
    return sorted(found, key=lambda one: not one.status.is_open)


def trouble_of(state: TaskState) -> str:
    """What last kept a task from being done, or a test that was run from passing; empty if nothing did."""
    if state.status is TaskStatus.DONE:
        return state.result.cause if isinstance(state.result, Tested) else ""
    return state.troubles[-1].reason if state.troubles else state.reason


def needs_of(job: JobState, state: TaskState) -> tuple[str, ...]:
    """Return a task's needs, by their ids in the job file."""
    return tuple(job.tasks[task_id].name for task_id in state.needs)


def awaited_by(job: JobState, state: TaskState) -> str:
    """Describe the needs that a task still waits for; empty if it waits for none."""
    if not state.waits_for_needs:
        return ""
    return f"waits for {', '.join(need.name for need in unmet_needs(job, state))}"


def label_of(state: TaskState) -> str:
    """Return a task's subject, after its id in the job file if it has one."""
    return f"[{state.name}] {subject_of(state.task)}" if state.name else subject_of(state.task)


def subject_of(task: Task) -> str:
    """What a task is about: its file, or the first line of its goal; empty for a job's own tasks."""
    match task.work:
        case TestWork(test_path=path):
            return path
        case EditWork() if not task.path:
            return short_goal(task.goal)
        case ReviewWork(ballots=ballots) if not task.path:
            return f"{'arbitration' if ballots else 'review'} of {short_goal(task.goal)}"
        case AddTestsWork() | TrialWork():
            return f"tests for {short_goal(task.goal)}"
        case CheckWork(is_preflight=True):
            return "preflight"
        case PlanWork():
            return "plan"
    return task.path


def goal_of(spec: JobSpec) -> str:
    """Return a job's goal, or else that of its first task."""
    of_task = next((task.goal for task in spec.tasks if task.goal), "")
    # A follow-up inherits the goal of a whole job, but continues only some of its tasks.
    return (of_task or spec.goal) if spec.retry.follow_up else (spec.goal or of_task)


def short_goal(goal: str) -> str:
    """The first line of a goal, cut to what fits beside other things."""
    line = goal.strip().partition("\n")[0]
    return line if len(line) <= MAX_GOAL_CHARS else f"{line[: MAX_GOAL_CHARS - 1]}…"


def agents_at_work(job: JobState) -> list[str]:
    """The tasks for which a coding agent may be working now."""
    return [
        task_id
        for task_id, state in job.tasks.items()
        if state.status.is_open
        and isinstance(state.task.work, PlanWork | EditWork | ReviewWork | AddTestsWork)
    ]


def left_in_queue(job: JobState) -> list[TaskState]:
    """Return the tasks whose proposals were still waiting for the gate when the job was stopped."""
    return [state for state in job.tasks.values() if state.status is TaskStatus.CANCELLED and state.queued]


def open_conflicts(job: JobState) -> dict[str, Strategy]:
    """The strategy that resolves a conflict now, by what its task is about."""
    found = {}
    for state in job.tasks.values():
        if state.status is TaskStatus.MERGING and state.merge is not None:
            found[subject_of(state.task)] = state.merge.merge.strategy
        elif state.status.is_open and state.strategy is not None:
            found[subject_of(state.task)] = state.strategy
    return found


def open_questions(job: JobState) -> dict[str, AgentQuestion]:
    """Return the questions that have no answer, by task id."""
    return {task_id: state.question for task_id, state in job.tasks.items() if state.question}


def answer_of(state: TaskState) -> str:
    """Return a coding agent's final message, if it is an answer or explains why nothing was edited."""
    return state.result.summary if isinstance(state.result, Worked) else ""


def overlaps_of(job: JobState, *, is_undone: bool) -> list[tuple[TaskState, Overlap]]:
    """Return the concurrent work that the job's agents have undone after a notice, or that was restored."""
    return [
        (state, one) for state in job.tasks.values() for one in state.overlaps if one.is_undone is is_undone
    ]


def describe_overlap(overlap: Overlap) -> str:
    """Name a file and the change of others in it."""
    change = f"change {overlap.change}, " if overlap.change != BRANCH_CHANGE else ""
    return f"{overlap.path} ({change}{short_goal(overlap.title)})"


def warnings_of(job: JobState) -> list[str]:
    """Return the requests that the sandboxes of finished agents have refused, each once."""
    results = (state.result for state in job.tasks.values() if isinstance(state.result, Worked))
    return list(dict.fromkeys(warning for result in results for warning in result.warnings))


def files_taken_back(job: JobState) -> dict[str, set[str]]:
    """Return the files from which each task's edits were taken out again."""
    taken_back: dict[str, set[str]] = {}
    for state in job.tasks.values():
        work, result = state.task.work, state.result
        if isinstance(work, RevertWork) and isinstance(result, Worked):
            for task_id in work.tasks:
                taken_back.setdefault(task_id, set()).update({*work.paths} - {*result.stayed})
    return taken_back


def files_changed(job: JobState) -> dict[str, set[str]]:
    """The files that the tasks of each role have changed, without those that were taken back."""
    taken_back = files_taken_back(job)
    found: dict[str, set[str]] = {}
    for task_id, state in job.tasks.items():
        kept = set(state.changed) - taken_back.get(task_id, set())
        if isinstance(state.task.work, EditWork) and kept:
            found.setdefault(state.task.role, set()).update(kept)
    return dict(sorted(found.items()))


def weakening_tasks(job: JobState) -> list[TaskState]:
    """Return the tasks that have weakened tests or the check, unless all their edits were taken back."""
    taken_back = files_taken_back(job)
    return [
        state
        for task_id, state in sorted(job.tasks.items(), key=lambda item: item[1].number)
        if state.weakened and not (task_id in taken_back and taken_back[task_id] >= set(state.changed))
    ]


def files_approved(job: JobState) -> tuple[int, int]:
    """How many of the changed files are approved, and how many there are."""
    changed = set().union(*files_changed(job).values())
    units = [unit for unit in job.units.values() if not unit.is_test and unit.path in changed]
    return sum(unit.reviewed >= 0 for unit in units), len(units)


def pull_request_of(job: JobState) -> PullRequestLink | None:
    """Return what a job has done about its pull request; None if it has none, or has not got that far."""
    if job.spec is None or job.spec.pull_request is None or job.published is None or not job.ended:
        return None
    return job.published.pull_request


def describe_link(link: PullRequestLink) -> str:
    """Return the address of a pull request, with what its user should know."""
    notes = "; ".join(filter(None, ("draft" * (link.is_draft and not link.problem), link.note)))
    return f"{link.url} ({notes})" if link.url and notes else link.url or notes


def tests_of(job: JobState) -> KeptTests:
    """The tests that were asked for, and what became of them."""
    return kept_tests(job.units.values())


def elapsed_seconds(job: JobState, now: int) -> float:
    """From the submission to the last fact of a job that has ended, or to `now` (milliseconds)."""
    return max(0, (job.updated_at if job.ended else now) - job.submitted_at) / 1000
