"""Lists and ranks the points under "Read first" in a result's summary: warnings, caveats and notes.

Pure: only recorded facts count.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.views.jobs.gate import describe_flaky
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.titles import describe_overlap, reply_command, short_goal
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.campaign.task_goal import count_of
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.state import GIT_ROLE, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import NO_ANSWER
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.findings import describe_findings
from codeconvoy.schemas.parts.gate_records import FLAKY_CHECK
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.parts.reasons import last_cause
from codeconvoy.schemas.parts.reports import INCOMPLETE
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.excerpts import first_names, group_paths
lazy from codeconvoy.workers.snapshots.ignored import is_run_cache

NAMES_SHOWN = 10
UNGROUPED_PATHS = 2


class PointKind(StrEnum):
    """The kinds of points under "Read first", the most urgent first. The value is the line's label."""

    NOT_MET = "not met"
    BLOCKED = "blocked"
    QUESTION = "question"
    NEEDS_YOU = GoalStatus.NEEDS_YOU.value
    IN_CONFLICT = GoalStatus.CONFLICTS.value
    RED = "red"
    FAILED = "failed"
    STOPPED = "stopped"
    INCOMPLETE = "missing"
    WEAKENED = "weakened"
    SILENCED = "silenced"
    ALTERED = "altered"
    MEETING = "meeting"
    DROPPED = "dropped"
    WITHHELD = "withheld"
    QUEUED = "queued"
    IGNORED = "ignored"
    SKIPPED = "skipped"
    SETUP = "setup"
    FLAKY = "flaky"
    WARNING = "warning"
    CAVEAT = "caveat"
    PLANNER = "planner"
    NETWORK = "network"
    REPORT = "report"
    CONFLICT = "conflict"
    CHECK = "check"
    RESTORED = "restored"
    NOT_KEPT = "not kept"

    @property
    def is_warning(self) -> bool:
        """Whether something is wrong or missing. The other kinds also occur in a good result."""
        return _URGENCY[self] < _URGENCY[PointKind.CAVEAT]

    @property
    def is_state(self) -> bool:
        """Whether this kind of point only repeats the goal's status or report, such as `failed`."""
        waiting = (PointKind.BLOCKED, PointKind.QUESTION, PointKind.NEEDS_YOU, PointKind.IN_CONFLICT)
        ended = (PointKind.FAILED, PointKind.STOPPED, PointKind.INCOMPLETE, PointKind.DROPPED)
        return self in waiting or self in ended

    @property
    def is_verdict(self) -> bool:
        """Whether the point is a planner's conclusion on the whole request."""
        return self in (PointKind.NOT_MET, PointKind.PLANNER)

    @property
    def is_quote(self) -> bool:
        """Whether the text is an agent's Markdown."""
        return self in (PointKind.CAVEAT, PointKind.REPORT, PointKind.PLANNER)


_URGENCY = {kind: rank for rank, kind in enumerate(PointKind)}


@dataclass(frozen=True, slots=True)
class Point:
    """One line under "Read first" in a summary: a warning, a caveat or a note. Its texts are not escaped."""

    kind: PointKind
    text: str
    goal: GoalView | None = None
    path: str = ""
    """The file that it is about, if that has the edits of several goals."""
    public_text: str = ""
    """Replaces `text` in a pull request, if that may name the user's hosts, files or commands."""


def rank_points(points: Iterable[Point]) -> list[Point]:
    """Return the distinct points, the most important first.

    1. One warning of each kind, so that ten stopped goals don't hide a weakened test.
    2. The other warnings.
    3. The first caveat of each goal, and then the files with conflicts.
    4. The second caveat of each goal, then the third, and so on.
    5. What the sandbox has refused, such as a download. If that has mattered, its agent has a caveat.

    A planner's verdict comes before all of them.
    Equal points keep their order, and those of a goal that is applied already come after all others.
    """
    seen = Counter[object]()
    ranks: dict[object, tuple[tuple[object, ...], Point]] = {}
    for point in points:
        kind = point.kind
        goal_id = point.goal.goal_id if point.goal else ""
        if (identity := (kind, point.text, goal_id)) in ranks:
            continue
        is_applied = point.goal is not None and point.goal.status is GoalStatus.APPLIED
        series = (goal_id if kind.is_quote else kind, is_applied)
        place = seen[series]
        seen[series] += 1
        is_refusal = kind is PointKind.NETWORK
        rank = (not kind.is_verdict, is_applied, not kind.is_warning, is_refusal, place, _URGENCY[kind])
        ranks[identity] = rank, point
    return [point for _, point in sorted(ranks.values(), key=lambda ranked: ranked[0])]


def count_points(points: Sequence[Point]) -> str:
    """Count points, such as `1 warning, 14 caveats, 2 notes`."""
    nouns = Counter(_noun_for(point.kind) for point in points)
    return ", ".join(counted(count, noun) for noun, count in nouns.items())


def _noun_for(kind: PointKind) -> str:
    if kind.is_warning:
        return "warning"
    return "caveat" if kind is PointKind.CAVEAT else "note"


def list_goal_points(goal: GoalView) -> Iterator[Point]:
    """Yield a goal's points for "Read first": its failure or question, and its agent's caveats."""
    states = [task.state for task in goal.authors]
    for state in states:
        yield from _list_task_points(state, goal)
    if goal.status in (GoalStatus.NEEDS_YOU, GoalStatus.CONFLICTS) and not goal.blocker:
        question = next((task.question.text for task in goal.authors if task.question), "")
        kind = PointKind.QUESTION if question else PointKind(goal.status)
        yield Point(kind, question or goal.phrase, goal, public_text=goal.phrase)
    if goal.status.is_stopped and not goal.blocker:
        causes = [last_cause(state.why) for state in states if state.status is TaskStatus.FAILED]
        causes += (task.job.units[task.state.unit].reason for task in goal.authors)  # such as a reviewer's
        reasons = (cause for cause in causes if cause and goal.status is GoalStatus.FAILED)
        phrase = goal.phrase.removeprefix(f"{goal.status}: ")  # the point's kind has the status
        yield Point(PointKind(goal.status), next(reasons, phrase), goal, public_text=goal.reason)
    if goal.is_incomplete:
        yield Point(PointKind.INCOMPLETE, f"its agent calls the goal {INCOMPLETE}", goal)
    if goal.is_partly_undone:
        yield Point(PointKind.DROPPED, "partly dropped since it was described", goal)
    yield from (Point(PointKind.CAVEAT, caveat, goal) for caveat in goal.caveats)
    is_counted = any(state.task.terms.quota for state in states)  # a finder shows what is left
    is_summed_up = any(task.job.planning.verdict and task.job.planning.turn_count for task in goal.authors)
    if goal.report and goal.status is not GoalStatus.APPLIED and not (is_counted or is_summed_up):
        yield from (Point(PointKind.REPORT, note, goal) for note in goal.report.notes)


def _list_task_points(state: TaskState, goal: GoalView) -> Iterator[Point]:
    if state.blocker:
        text = f"{state.blocker} Reply: {reply_command(state)}"
        yield Point(PointKind.BLOCKED, text, goal, public_text="its agent needs a person")
    for message in state.task.messages:
        if message.text == NO_ANSWER:
            text = "nobody has answered in time, so its agent has decided its own question"
            yield Point(PointKind.WARNING, f"{text}: {message.question}", goal, public_text=text)
    if state.status is TaskStatus.CANCELLED and state.queued:
        text = "its change was still waiting for the check"
        command = f"convoy task rescue {state.task.goal_id[:SHORT_ID]}"
        yield Point(PointKind.QUEUED, f"{text}: {command}", goal, public_text=text)
    if isinstance(state.result, Worked) and (paths := state.result.ignored_files):
        command = f"convoy task show {state.task.task_id[:SHORT_ID]} --diff"
        text = f"{first_names(paths, NAMES_SHOWN)}: not on the branch, but in `{command}`"
        public_text = f"git ignores {counted(len(paths), 'file')} that its agent has written"
        yield Point(PointKind.IGNORED, text, goal, public_text=public_text)


def list_change_points(view: JobView, by_task: Mapping[str, GoalView]) -> Iterator[Point]:
    """Yield a point wherever a job has weakened tests, hidden problems or overwritten others' work.

    `by_task` maps task ids to their goals. Dropped goals don't count.
    """
    own = ((task_id, by_task[task_id]) for task_id in view.job.tasks if task_id in by_task)
    goals = {task_id: goal for task_id, goal in own if goal.status is not GoalStatus.DROPPED}
    for state, findings in view.weakened:
        if goal := goals.get(state.task.task_id):
            yield Point(PointKind.WEAKENED, "; ".join(describe_findings(findings)), goal)
    for state, overlap in view.overlaps:
        if (goal := goals.get(state.task.task_id)) and overlap.is_undone:
            text = f"removed or undid the work of others in {describe_overlap(overlap)}"
            yield Point(PointKind.ALTERED, text, goal, overlap.path)
        elif goal:
            text = (
                f"had written over the work of others, which was merged back into {describe_overlap(overlap)}"
            )
            yield Point(PointKind.RESTORED, text, goal, overlap.path)
    if goals and (campaign := view.campaign) is not None and campaign.silenced:
        doubt = campaign.silenced_label.removesuffix("silenced")
        names = describe_findings([silenced.finding for silenced in campaign.silenced[:NAMES_SHOWN]])
        places = count_of(campaign.silenced_count, "place")
        yield Point(PointKind.SILENCED, f"{doubt}in {places}, instead of a fix: {'; '.join(names)}")


def list_meeting_points(meetings: Iterable[Meeting], goals: Mapping[str, GoalView]) -> Iterator[Point]:
    """Yield a warning for each function that two sides have changed without seeing each other's edit.

    `goals` maps task ids to the goals of the summary. Meetings of other goals, or with a dropped goal, are
    left out.
    """
    for meeting in meetings:
        goal = goals.get(meeting.task_id)
        other = goals.get(meeting.other_task_id)
        if goal is None or GoalStatus.DROPPED in (goal.status, other and other.status):
            continue
        title = f"“{short_goal(other.title if other else meeting.other_title)}”"
        side = title if meeting.other_task_id else f"the commit {title}"
        text = f"{meeting.function} in {meeting.path} is also changed by {side}, and nobody has read both"
        if meeting.is_unpaid:
            text += ": the budget had ended"
        elif meeting.other_task_id:
            text += ": this agent can't resume its conversation"
        yield Point(PointKind.MEETING, text, goal, meeting.path)


def list_conflict_points(goals: Sequence[GoalView]) -> Iterator[Point]:
    """Yield a note for each file in which an agent has resolved a conflict or adapted its work."""
    landed = [[task.state for task in goal.paid_tasks if task.state.changed] for goal in goals]
    resolvers = Counter[str]()
    editors = Counter[str]()
    for states in landed:
        resolvers.update(sorted({path for state in states for path in state.paid_turns.conflicts}))
        editors.update({path for state in states for path in state.changed})
    for path, count in resolvers.most_common():
        shared = f"{editors[path]} goals edit it; " if editors[path] > 1 else ""
        text = f"{path}: {shared}{counted(count, 'agent')} resolved a conflict"
        yield Point(PointKind.CONFLICT, text, path=path)
    # An update hands a change that does not fit to its agent in a first turn, which no conflict has caused.
    for states in landed:
        adapted = (state for state in states if state.task.carried and state.task.role != GIT_ROLE)
        if paths := sorted({path for state in adapted for path in state.changed} - resolvers.keys()):
            text = f"{first_names(paths, NAMES_SHOWN)}: an agent has adapted its work to newer commits"
            yield Point(PointKind.CONFLICT, text, path=paths[0])


def list_job_points(view: JobView) -> Iterator[Point]:
    """Yield points for a job's warnings, the files that its agents lacked, and discarded output."""
    refused = {request for result in view.worked.values() for request in result.refused_requests}
    for warning in view.warnings:
        kind = PointKind.NETWORK if warning in refused else PointKind.WARNING
        yield Point(kind, warning, public_text="`convoy status` has a warning for the job's owner")
    if (imported := view.job.imported) and (skipped := imported.skipped):
        files = counted(len(skipped), "file")
        text = f"{files}, such as {skipped[0].path}: {skipped[0].reason}"
        yield Point(PointKind.SKIPPED, text, public_text=f"the agents did not get {files}")
    if (spec := view.job.spec) and spec.issue:
        for part in spec.issue.progress.joined(view.job.membership.progress).reading.missing_files:
            yield Point(PointKind.SKIPPED, f"the agent did not get {part}")
    if view.dropped_output:
        notable = [path for path in view.dropped_output if not is_run_cache(path)]
        if paths := group_paths(notable, UNGROUPED_PATHS):
            text = f"ignored files: {first_names(paths, NAMES_SHOWN)}"
            yield Point(PointKind.NOT_KEPT, text, public_text="files that git ignores")


def list_verdict_points(views: Sequence[JobView], later: Sequence[JobView]) -> Iterator[Point]:
    """Yield what the planner of each job in `views` has concluded: missing parts, and remarks.

    A plan is left out if a job in `views` or `later` has continued it.
    """
    specs = (view.job.spec for view in (*views, *later))
    continued = {spec.retry.job for spec in specs if spec and spec.retry.plan}
    for view in views:
        if (verdict := view.job.planning.verdict) is not None and view.job.job_id not in continued:
            texts = {PointKind.NOT_MET: verdict.missing, PointKind.PLANNER: verdict.remarks}
            yield from (Point(kind, text) for kind, text in texts.items() if text)


def list_branch_points(view: JobView) -> Iterator[Point]:
    """Yield a point if the result branch lacks landed changes, or has not passed the check.

    `view` is the last job of the branch's workspace.
    """
    job = view.job
    if (published := job.published) is None:
        return
    gate = view.observed.gate
    checked = last_check(job)
    is_mended = (
        gate and checked and checked.snapshot < published.change and gate.is_green_at(published.change)
    )
    withheld = counted(published.withheld, "more change")
    if published.red_branch:
        yield Point(PointKind.RED, f"{published.red_branch} has {withheld}, and has not passed the check")
    elif published.awaits_update:
        yield Point(PointKind.WITHHELD, f"{published.branch} stays as it was until all its goals are carried")
    elif published.withheld and job.ends_as:
        text = f"{withheld} must pass the check first"
        yield Point(PointKind.WITHHELD, f"{text}: convoy publish {job.job_id[:SHORT_ID]}", public_text=text)
    elif published.is_unchecked and published.commits:
        verdict = "fails" if gate is not None and gate.excused else "has never passed"
        yield Point(PointKind.RED, f"{published.branch} {verdict} the check")
    elif checked is not None and not checked.passed and not is_mended:
        yield Point(PointKind.RED, "the last check has not passed")
    if published.job_commit != published.commit and not job.has_gate:
        text = f"the check ran on commit {published.job_commit[:12]}, before the branch's later commits"
        yield Point(PointKind.CHECK, text)


def list_check_points(view: JobView) -> Iterator[Point]:
    """Yield the reasons to doubt the check of a workspace's last job."""
    job = view.job
    gate = view.observed.gate
    checked = last_check(job)
    if (preflight := preflight_of(job)) and preflight.executed and not preflight.passed:
        remedy = preflight.remedy if job.status in (JobStatus.FAILED, JobStatus.PARTIAL) else ""
        text = "\n".join(filter(None, (preflight.reason, remedy)))
        yield Point(PointKind.SETUP, text, public_text="the check did not pass before the work began")
    for other in checked.uncounted if checked else ():
        public_text = f"the check of {other.directory or '.'}/ has not passed"
        yield Point(PointKind.SETUP, str(other), public_text=public_text)
    if gate is not None and gate.flaky:
        yield Point(PointKind.FLAKY, describe_flaky(gate))
    elif checked is not None and checked.earlier_failure:
        yield Point(PointKind.FLAKY, f"{FLAKY_CHECK}: {checked.earlier_failure}", public_text=FLAKY_CHECK)
    if job.spec is not None and not job.spec.fresh_check:
        if checked is not None and checked.passed:
            yield Point(PointKind.CHECK, "passed, but perhaps only with caches, since fresh_check is off")
        elif job.spec.prepare and job.status is JobStatus.SUCCEEDED and not job.spec.plan_only:
            yield Point(PointKind.CHECK, "prepare was not tried on the last commit, since fresh_check is off")
    if checked is not None and checked.is_remembered and job.status is not JobStatus.FAILED:
        yield Point(PointKind.CHECK, "passed, as remembered from an earlier run on the same files")
