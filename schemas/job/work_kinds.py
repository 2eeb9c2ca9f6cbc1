"""The kinds of work: one row each, with all that jobs and workers need to tell them apart.

To add a kind, add its record to `tasks.Work`, a row to `_KINDS`, and a case to the `Executor` of its role.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from codeconvoy.schemas import results, tasks
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.proposals import Unmerged, Void
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.topics import file_key


@dataclass(frozen=True, slots=True)
class WorkRules:
    """How one kind of work is dispatched, stored and retried."""

    label: str
    """The name of the work in output for people, in lower case."""
    result: type[results.Result]
    role: str = ""
    """The service role whose queue and executor handle the work. Empty: the job names an agent's role."""
    agent_kind: RoleKind | None = None
    """The kind of role whose agent can do the work. None: it needs no agent."""
    extends_held: bool = False
    """The result is a held proposal with further edits, so it repeats the merge of that proposal."""
    is_stored: bool = False
    """The result costs tokens or minutes, so it is stored and replayed if the task is delivered again."""
    is_authored: bool = False
    """An agent writes files, and can correct them in another round."""
    takes_messages: bool = False
    """The task is the author of a change: it takes the user's messages, and its agent may ask questions."""
    runs_commands: bool = False
    """The work runs the project's check or tests, and their output is stored."""
    is_judgement: bool = False
    """The result counts only while the judged files are unchanged."""
    is_essential: bool = False
    """If the task fails, its job fails."""
    follows_close: bool = False
    """The work changes no file, and is still done after its job is closed."""
    survives_cancel: bool = False
    """The task goes on after its job's end is decided."""
    extra_rounds: int = 0
    """Rounds beyond the job's `max_rounds`."""
    continues_round: bool = False
    """The work continues an author's round, so it waits out every outage instead of wasting that round."""
    failure: type[Void | Unmerged] | None = Void
    """The record that reports a failure. None: a failure must not end the round, so the work is repeated."""
    is_shared: bool = False
    """The work serves all rounds of its workspace, in one lane. It writes its own records, and neither the
    deadline nor the answer of its round stops it."""
    may_pause: bool = True
    """The job needs this work, so it is paused while the work waits for an outage."""


_KINDS: Mapping[type[tasks.Work], WorkRules] = {
    tasks.EditWork: WorkRules(
        "edit",
        results.Worked,
        agent_kind=RoleKind.EDIT,
        is_stored=True,
        is_authored=True,
        takes_messages=True,
        runs_commands=True,
    ),
    tasks.TestWork: WorkRules(
        "test", results.Worked, agent_kind=RoleKind.TEST, is_stored=True, is_authored=True
    ),
    tasks.ReviewWork: WorkRules(
        "review", results.Reviewed, agent_kind=RoleKind.REVIEW, is_stored=True, is_judgement=True
    ),
    tasks.AddTestsWork: WorkRules(
        "tests", results.Worked, agent_kind=RoleKind.TEST, extends_held=True, is_stored=True
    ),
    tasks.TrialWork: WorkRules("tests", results.Tested, RUNNER_ROLE, is_stored=True, runs_commands=True),
    tasks.ReleaseWork: WorkRules("release", results.Worked, MERGE_ROLE),
    tasks.JoinWork: WorkRules("join", results.Worked, RUNNER_ROLE),
    tasks.PlanWork: WorkRules(
        "plan", results.Planned, agent_kind=RoleKind.PLAN, is_stored=True, is_essential=True
    ),
    tasks.RunWork: WorkRules(
        "run", results.Tested, RUNNER_ROLE, is_stored=True, runs_commands=True, is_judgement=True
    ),
    tasks.CheckWork: WorkRules(
        "check",
        results.Checked,
        RUNNER_ROLE,
        is_stored=True,
        runs_commands=True,
        is_essential=True,
        follows_close=True,
    ),
    tasks.MergeWork: WorkRules(
        "merge", results.Worked, MERGE_ROLE, agent_kind=RoleKind.MERGE, continues_round=True, failure=Unmerged
    ),
    tasks.GateWork: WorkRules(
        "gate",
        results.Worked,
        RUNNER_ROLE,
        runs_commands=True,
        continues_round=True,
        failure=None,
        is_shared=True,
    ),
    tasks.FindWork: WorkRules("find", results.Found, RUNNER_ROLE, runs_commands=True, is_essential=True),
    tasks.ImportWork: WorkRules("import", results.Imported, GIT_ROLE, is_essential=True),
    tasks.FollowWork: WorkRules("follow", results.Worked, GIT_ROLE, failure=None, is_shared=True),
    tasks.RetestWork: WorkRules("retest", results.Checked, RUNNER_ROLE, failure=None, is_shared=True),
    tasks.CarryWork: WorkRules("carry", results.Worked, GIT_ROLE),
    tasks.RevertWork: WorkRules("revert", results.Worked, GIT_ROLE, extra_rounds=3),
    tasks.PublishWork: WorkRules(
        "publish",
        results.Published,
        GIT_ROLE,
        follows_close=True,
        survives_cancel=True,
        extra_rounds=3,
    ),
}


def kind_of(work: tasks.Work) -> WorkRules:
    """Return the rules by which a task's work is dispatched, stored and retried.

    They come from `_KINDS`, and are adjusted for variants, such as a check that is a preflight.
    """
    kind = _KINDS[type(work)]
    match work:
        case tasks.CheckWork(is_preflight=True):
            return replace(kind, label="preflight", follows_close=False)
        case tasks.FindWork(published=change) if change != results.UNKNOWN_SNAPSHOT:
            return replace(kind, follows_close=True, survives_cancel=True)
        case tasks.PlanWork(setup=setup) if setup:
            return replace(kind, label="setup", runs_commands=True)
        case tasks.PlanWork(progress=progress) if progress:  # if it fails, the steps still go on
            return replace(kind, is_essential=False)
        case tasks.ImportWork(is_again=True):  # if it fails, the result is only behind its ref
            return replace(kind, is_essential=False)
        case tasks.ReviewWork(ballots=ballots) if ballots:
            return replace(kind, label="arbitration")
        case tasks.PublishWork(is_interim=True):  # the job publishes again at its end
            return replace(kind, follows_close=False, survives_cancel=False, extra_rounds=0, may_pause=False)
        case tasks.MergeWork(merge=merge) if merge.strategy is Strategy.SEMANTIC:
            return replace(kind, is_stored=True)
        case tasks.MergeWork(merge=merge) if merge.strategy is Strategy.LAST_WRITER_WINS:
            return replace(kind, failure=Void)  # it only proposes again: no strategy can follow
    return kind


def queue_of(task: tasks.Task, pool: str) -> str:
    """Return the queue of a task. Git and merges run none of a project's tools, so all pools share them."""
    if _KINDS[type(task.work)].role in (GIT_ROLE, MERGE_ROLE):
        return task.role
    return queue_name(task.role, pool)


def lane_of(task: tasks.Task) -> str:
    """Return the record key of a task. Tasks with one key run one after the other."""
    if isinstance(task.work, tasks.RetestWork):
        return task.task_id  # it has a low priority, so the gate must not wait behind it
    if _KINDS[type(task.work)].is_shared:
        return task.workspace
    if isinstance(task.work, tasks.CarryWork):
        # If a change overtook an earlier one and then failed the check, git would have to try it again.
        return f"carry {task.workspace}"
    if isinstance(task.work, tasks.PublishWork) and task.work.pull_request and not task.work.is_interim:
        return task.workspace  # Gitea opens two pull requests for a branch if it is asked twice at once
    if task.path:
        return file_key(task.workspace, task.path)
    return task.task_id
