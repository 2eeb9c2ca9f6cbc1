"""The next step of a result, a group or a ticket, as one table. Pure.

The first row whose condition holds gives the step. The rows follow these rules:

1. A request for a person comes first, since agents wait for it.
2. While a job is open, the result still changes, so the user waits.
3. Stopped work is continued before the result is applied.
4. A result is applied only if nothing is known to prevent that.
5. Advice makes progress: a row's command ends its condition, or the row names what the user must do first.

`views.results.situation` gathers the facts of a result, and `group.step_facts` those of a target. The
terminal, JSON, the board, MCP, the Python client and the comments on an issue only format the step.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.job_facts import RefusalCause
from codeconvoy.schemas.text.advice import TERMINAL, AdvisedCommand, Audience, Remedy, advise_tell


class StepKind(StrEnum):
    """What takes a result further. Later versions may add kinds."""

    ANSWER = "answer"
    """An agent has asked a question."""
    RESOLVE = "resolve"
    """A conflict between agents waits for a person."""
    VOTE = "vote"
    """The reviewers disagree, and a person decides."""
    APPROVE = "approve"
    """A campaign or a group waits after its pilot."""
    WAIT = "wait"
    """A job or CI is at work."""
    TELL = "tell"
    """An agent needs a message from the user."""
    RETRY = "retry"
    """Work has stopped, and can be continued."""
    RAISE_BUDGET = "raise_budget"
    """Work has stopped at its budget."""
    PUBLISH = "publish"
    """Finished work is missing from the result branch."""
    SYNC = "sync"
    """The user's branch is behind the remote's, or has commits that an update would not see."""
    UPDATE = "update"
    """The result no longer fits the user's branch."""
    PULL_REQUEST = "pull_request"
    """People decide on the forge, or the merge queue has it. There is no command."""
    SWITCH = "switch"
    """The result is for another branch or worktree."""
    APPLY = "apply"
    """The result waits to be merged."""
    NOTHING = "nothing"
    """Nothing is left to do."""


@dataclass(frozen=True, slots=True)
class NextStep:
    """The one step that takes a result further."""

    kind: StepKind
    """What is to be done."""
    command: str = ""
    """The command that does it, if any. The user fills in `…` and `DOLLARS`."""
    before: str = ""
    """What a person must do before the command can help; usually empty."""
    refusal: str = ""
    """Why `convoy apply` has refused the result as it is now, if it has. It may quote a check's output."""
    goal: str = ""
    """The title of the goal whose id is in the command. Among several jobs: of the job's stopped goal."""


@dataclass(frozen=True, kw_only=True)
class ResultFacts:
    """The facts about a result, from which `decide_step` chooses the command that the user should run next.

    Names and ids are ready to be used as words of a shell command, and are empty if they don't apply.
    """

    titles: Mapping[str, str] = field(default_factory=dict)
    """The title of each goal, by its id. A stopped job may have that of its stopped goal."""

    # Requests for a person
    asking_goal: str = ""
    blocked_goal: str = ""
    conflicting_goal: str = ""
    disputed_task: str = ""
    piloted_job: str = ""

    # Open work
    open_job: str = ""
    holding_group: str = ""
    """The group in which the open job waits to start."""
    is_idle: bool = False
    """No fleet works on the open job."""
    absent_in_pool: str = ""
    """The commands, as a phrase, that start the workers which `stalled_job` lacks in its pool."""
    absent_agent: str = ""
    """A coding agent that `stalled_job` waits for, and that has no running worker."""
    stalled_job: str = ""

    # Stopped work
    stopped_job: str = ""
    has_work_left: bool = False
    lacks_budget: bool = False
    ceiling: str = ""
    """The operator's setting at whose limit the work has stopped."""
    is_branch_red: bool = False
    """An update has stopped since the user's branch fails the check by itself."""
    lacks_carried_goals: bool = False
    goal_to_repair: str = ""
    """The last goal of a retry that has only repeated a failing check."""
    is_unpublished: bool = False
    has_failed_prepare: bool = False

    # The group of the work
    group: str = ""
    awaits_group_approval: bool = False
    lacks_group_budget: bool = False
    needs_group_retry: bool = False
    """One retry of the group continues this work, together with that of the other targets."""
    closed_target: str = ""
    """A target whose pull request was closed. A retry of its group leaves it out."""

    # Finished work
    ready_job: str = ""
    first_ready_job: str = ""
    refused_goal: str = ""
    """The last goal of a refused result."""
    has_other_refused_goals: bool = False
    """A refusal does not record which of its goals is at fault."""
    outdated_job: str = ""
    """A job whose goals can't be applied before an update."""
    has_conflict: bool = False
    has_pull_request: bool = False
    awaits_ci: bool = False
    refused_for: RefusalCause | None = None
    refusal: str = ""

    # Where the user is
    is_current: bool = False
    """A command without an id means this result."""
    is_local: bool = True
    other_worktree: str = ""
    other_branch: str = ""
    sync_command: str = ""
    """The git command that an update needs first."""
    catch_up_command: str = ""
    """The git command that brings the commits which the user's branch lacks of the remote's."""
    manual_merge: str = ""
    """What the user must do instead, if those commits conflict with the branch."""

    @property
    def needs_retry(self) -> bool:
        """Whether work has stopped, and neither an update nor more money is the way to continue it."""
        if self.lacks_budget or self.lacks_group_budget:
            return False
        return self.has_work_left and not (self.is_branch_red or self.lacks_carried_goals)


class _Row(NamedTuple):
    condition: Callable[[ResultFacts], object]
    kind: StepKind
    command: AdvisedCommand | str = ""
    """A text is a command of another program. It names facts in braces, and so does a subject.

    A subject that ends in `?` is left out for the current result.
    """
    before: str = ""


_RETRY = AdvisedCommand("retry", "{stopped_job}", comment="retry")
_ANSWER = _Row(
    lambda it: it.asking_goal,
    StepKind.ANSWER,
    AdvisedCommand("answer", "{asking_goal}", '"…"', comment="TEXT"),
)
_UNBLOCK = _Row(lambda it: it.blocked_goal, StepKind.TELL, advise_tell("{blocked_goal}"))
_OPEN_WORK = (
    _ANSWER,
    _Row(
        lambda it: it.conflicting_goal,
        StepKind.RESOLVE,
        AdvisedCommand("conflicts show", "{conflicting_goal}"),
    ),
    _Row(
        lambda it: it.disputed_task, StepKind.VOTE, AdvisedCommand("task show", "{disputed_task}", "--diff")
    ),
    _Row(lambda it: it.piloted_job, StepKind.APPROVE, AdvisedCommand("approve", "{piloted_job}")),
    _Row(lambda it: it.awaits_group_approval, StepKind.APPROVE, AdvisedCommand("approve", "{group}")),
    _UNBLOCK,
    _Row(lambda it: it.holding_group, StepKind.WAIT, AdvisedCommand("status", "{holding_group}")),
    _Row(lambda it: it.is_idle, StepKind.RETRY, AdvisedCommand("retry", "{open_job}")),
    _Row(
        lambda it: it.absent_in_pool,
        StepKind.WAIT,
        AdvisedCommand("watch", "{stalled_job}"),
        before="start {absent_in_pool}, since the job's pool has no such worker",
    ),
    _Row(
        lambda it: it.absent_agent,
        StepKind.WAIT,
        AdvisedCommand("watch", "{stalled_job}"),
        before="start `convoy worker {absent_agent}`, or `convoy cancel {stalled_job}` "
        "and run the goal with another --agent",
    ),
    _Row(lambda it: it.open_job, StepKind.WAIT, AdvisedCommand("watch", "{open_job}")),
)
_STOPPED_WORK = (
    _Row(
        lambda it: it.ceiling,
        StepKind.RETRY,
        _RETRY,
        before="have the fleet's operator raise {ceiling}, or a retry ends there again",
    ),
    _Row(
        lambda it: it.is_branch_red,
        StepKind.UPDATE,
        AdvisedCommand("update", "{stopped_job}?"),
        before="make the check pass on your own branch",
    ),
    # On an issue, the stopped job is an update, so a retry repeats that.
    _Row(
        lambda it: it.lacks_carried_goals,
        StepKind.UPDATE,
        AdvisedCommand("update", "{stopped_job}?", comment="retry"),
    ),
    _Row(
        lambda it: it.goal_to_repair,
        StepKind.TELL,
        AdvisedCommand("tell", "{goal_to_repair}", '"Make the check pass"', "retry Make the check pass"),
    ),
    _Row(
        lambda it: it.lacks_budget,
        StepKind.RAISE_BUDGET,
        AdvisedCommand("retry", "{stopped_job}", "--budget DOLLARS"),
    ),
    _Row(
        lambda it: it.lacks_group_budget,
        StepKind.RAISE_BUDGET,
        AdvisedCommand("retry", "{group}", "--budget DOLLARS"),
    ),
    _Row(lambda it: it.needs_group_retry, StepKind.RETRY, AdvisedCommand("retry", "{group}")),
    _Row(
        lambda it: it.has_failed_prepare,
        StepKind.RETRY,
        AdvisedCommand("retry", "{stopped_job}", "--no-preflight"),
        before="unless the goal is to make `prepare` work, remove the cause, or change it in convoy.toml",
    ),
    _Row(lambda it: it.needs_retry, StepKind.RETRY, _RETRY),
    _Row(lambda it: it.closed_target, StepKind.RETRY, replace(_RETRY, subject="{closed_target}")),
    _Row(lambda it: it.is_unpublished, StepKind.PUBLISH, AdvisedCommand("publish", "{stopped_job}")),
)
_FINISHED_WORK = (
    _Row(lambda it: not it.ready_job, StepKind.NOTHING),
    _Row(lambda it: it.sync_command and it.other_worktree, StepKind.SWITCH, "cd {other_worktree}"),
    _Row(lambda it: it.sync_command and it.other_branch, StepKind.SWITCH, "git switch {other_branch}"),
    _Row(lambda it: it.sync_command, StepKind.SYNC, "{sync_command}", before="{manual_merge}"),
    _Row(lambda it: it.outdated_job, StepKind.UPDATE, AdvisedCommand("update", "{outdated_job}?")),
    _Row(lambda it: it.awaits_ci, StepKind.WAIT, AdvisedCommand("watch", "{ready_job}")),
    _Row(lambda it: it.has_pull_request, StepKind.PULL_REQUEST),
    _Row(
        lambda it: not it.is_local,
        StepKind.APPLY,
        AdvisedCommand("apply", "{ready_job}"),
        before="go to a clone of the repository",
    ),
    _Row(lambda it: it.other_worktree, StepKind.SWITCH, "cd {other_worktree}"),
    _Row(lambda it: it.other_branch, StepKind.SWITCH, "git switch {other_branch}"),
    _Row(lambda it: it.catch_up_command, StepKind.SYNC, "{catch_up_command}"),
    _Row(
        lambda it: it.manual_merge,
        StepKind.APPLY,
        AdvisedCommand("apply", "{ready_job}?"),
        before="{manual_merge}",
    ),
    _Row(lambda it: it.has_conflict, StepKind.APPLY, AdvisedCommand("apply", "{ready_job}?", "--no-check")),
    _Row(
        lambda it: it.refused_for is RefusalCause.SEPARATE,
        StepKind.APPLY,
        AdvisedCommand("apply", "{first_ready_job}"),
    ),
    _Row(
        lambda it: it.refused_for is RefusalCause.NO_VERDICT,
        StepKind.APPLY,
        AdvisedCommand("apply", "{ready_job}?"),
        before="make the check pass on your own branch, or add --no-check",
    ),
    _Row(
        lambda it: it.has_other_refused_goals,
        StepKind.TELL,
        advise_tell("{refused_goal}"),
        before="find the goal at fault, and use its id if it is not {refused_goal}",
    ),
    _Row(lambda it: it.refused_goal, StepKind.TELL, advise_tell("{refused_goal}")),
    _Row(lambda it: it.ready_job, StepKind.APPLY, AdvisedCommand("apply", "{ready_job}?")),
)
_CONTINUING = (_ANSWER, _UNBLOCK, *_STOPPED_WORK)
_TABLE = (*_OPEN_WORK, *_STOPPED_WORK, *_FINISHED_WORK)


def decide_step(facts: ResultFacts, audience: Audience = TERMINAL) -> NextStep:
    return next(_steps(_TABLE, facts, audience))


def apply_instead(facts: ResultFacts, audience: Audience) -> str:
    """Return the `convoy apply` command for a result's ready goals, as an alternative to the advised step.

    It is empty unless only the stopped work of another job keeps that command from being advised.
    """
    if facts.first_ready_job == facts.stopped_job:
        return ""
    if facts.open_job or facts.lacks_carried_goals or facts.is_unpublished or not facts.has_work_left:
        return ""
    step = next(_steps(_FINISHED_WORK, facts, audience))
    return step.command if step.kind is StepKind.APPLY and not step.before else ""


def choose_most_urgent(targets: Collection[ResultFacts]) -> ResultFacts:
    """Return those of the targets' facts whose next step is the most urgent, by the order of `_TABLE`."""
    return next((facts for row in _TABLE for facts in targets if row.condition(facts)), ResultFacts())


def continuing_commands(facts: ResultFacts, audience: Audience) -> list[str]:
    """Return all `convoy` commands that can continue a result's stopped work, the best one first."""
    steps = _steps(_CONTINUING, facts, audience)
    return list(dict.fromkeys(step.command for step in steps))


def decide_remedy(facts: ResultFacts) -> Remedy:
    """Return the command that continues stopped work, as a `Remedy` that is not formatted yet.

    A report can then spell it for a terminal or for a forge, once its readers are known.
    """
    row = next(row for row in _CONTINUING if row.condition(facts))
    assert isinstance(row.command, AdvisedCommand), "only `convoy` continues stopped work"
    before = row.before.format_map(vars(facts))
    return Remedy(f"First {before}. Then" if before else "To continue", _fill_in(row.command, facts))


def _steps(rows: tuple[_Row, ...], facts: ResultFacts, audience: Audience) -> Iterator[NextStep]:
    for row in (row for row in rows if row.condition(facts)):
        before = row.before.format_map(vars(facts))
        if isinstance(row.command, str):
            yield NextStep(row.kind, row.command.format_map(vars(facts)), before, facts.refusal)
        else:
            command = _fill_in(row.command, facts)
            goal = facts.titles.get(command.subject, "")
            yield NextStep(row.kind, audience.write(command), before, facts.refusal, goal)


def _fill_in(command: AdvisedCommand, facts: ResultFacts) -> AdvisedCommand:
    if facts.is_current and command.subject.endswith("?"):
        return replace(command, subject="")
    return replace(command, subject=command.subject.removesuffix("?").format_map(vars(facts)))
