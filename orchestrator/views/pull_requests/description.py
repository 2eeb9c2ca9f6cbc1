"""Writes the title and the Markdown description of a pull request from the jobs of its workspace."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView, view_with_changes
from codeconvoy.orchestrator.views.pull_requests.proposed_goals import TITLE_CHARS, ProposedGoal, choose_title
from codeconvoy.orchestrator.views.results.read_first import Point, PointKind, count_points
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.results.summary import DiffSize, Summary, summarize, with_branch
from codeconvoy.orchestrator.views.results.undone import (
    DROP_LABELS,
    DROPPED,
    PARTLY_UNDONE,
    UNDONE,
)
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.cost import has_ledger
from codeconvoy.schemas.job.life_cycle.outcome import UnitOutcome, list_gaps, outcome_of
from codeconvoy.schemas.job.reviews.voting import ballots_of
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import CiSpec, JobSpec
from codeconvoy.schemas.parts.reports import INCOMPLETE, MAX_CAVEAT_CHARS
from codeconvoy.schemas.proposals import SCRIPT_AUTHOR
from codeconvoy.schemas.pull_request.record import PullRecord, pull_job_of
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.schemas.results import Checked, Effect, Published
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.schemas.workspace.state import NEW_GATE, GateState
from codeconvoy.workers.forge.markdown import block, bounded, inline, prose_line
from codeconvoy.workers.git.references import defuse
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.undoes import is_undo

MAX_LIST_CHARS = 5_000
"""The most characters in each list. GitHub accepts 65,536 for the whole text."""
_LINE_CHARS = 300
_FINDING_CHARS = 600
_DESCRIPTIONS_CHARS = 20_000
_SCRIPT_CHARS = 8_000
_OUTPUT_CHARS = 3_000


@dataclass(frozen=True)
class WorkspaceReport:
    """The jobs and changes of a workspace, from which its pull request's description is written."""

    jobs: Sequence[JobState]
    """The oldest first. The last one decides whether the pull request is a draft."""
    published: Published
    landed: Collection[str]
    """The tasks that have changed a file which is in the pull request's diff."""
    changes: Sequence[Change] = ()
    """The published changes of the workspace."""
    added_tests: Collection[str] = ()
    """The changed tests that the base does not have."""
    gate: GateState = NEW_GATE

    @property
    def is_draft(self) -> bool:
        """Whether the pull request should be a draft, since work is unfinished or unchecked.

        That is so if the last job has not done its work, a goal is incomplete, or a follow-up has left an
        earlier goal unfinished.
        """
        last = self.jobs[-1]
        if not _has_done_its_work(last) or self.published.withheld:
            return True
        if not last.ended and _checks(last) and not self.published.checked_commit:
            return True  # people have put something on the branch since the check
        if any(goal.is_incomplete for goal in self._goals):  # no other job makes up for the missing part
            return True
        return last.purpose.is_follow_up and not all(map(_is_settled, self._goals))

    def title(self) -> str:
        first = _spec_of(self.jobs[0])
        plan = title_of(first.goal) if first.planner else ""
        undone_at = max((change.timestamp for change in self.changes if is_undo(change)), default=0)
        return defuse(choose_title(self._proposed, plan, undone_at) or self.published.branch)

    def sections(self) -> dict[str, str]:
        """Return the Markdown of each section of the description, by name and in order.

        An empty section is included, so that it keeps its place if it gets a text later.
        """
        return {
            "caveats": self._read_first(),
            "description": self._description(),
            "issues": "\n".join(f"Closes #{number}" for number in self._resolved_issues()),
            "feedback": f"---\n\n{self._how_to_ask()}" if self._proposed else "",
            "goals": f"### Goals\n\n{_listed(list(self._goal_lines()))}",
            "reviews": f"### Reviews\n\n{_listed(self._review_lines()) or 'No agent has reviewed the work.'}",
            "check": f"### Check\n\n{self._last_check()}{self._check()}{self._changed_tests()}",
            "cost": f"### Cost\n\n{self._cost()}",
        }

    @cached_property
    def _views(self) -> list[JobView]:
        return [view_with_changes(job, self.changes) for job in self.jobs]

    @cached_property
    def _summary(self) -> Summary:
        latest = [with_branch(self._views[-1], self.published, self.gate)]
        summary = summarize(self._goals, self._views, 0, latest=latest)
        points = list(filter(self._is_listed, summary.points))
        return replace(summary, size=DiffSize(0), seconds=0, points=points)  # the forge shows size and time

    def _is_listed(self, point: Point) -> bool:
        """Quote only the agents whose work is in the diff. The description has their notes in full."""
        if point.kind is PointKind.CAVEAT:
            return point.goal is not None and self._has_landed(point.goal)
        return point.kind is not PointKind.REPORT

    def _read_first(self) -> str:
        summary = self._summary
        parts = [f"**{' · '.join(text for text, _ in summary.verdict)}**"] if summary.verdict else []
        if summary.points:
            parts += ("Read first:", "\n".join(map(self._point_line, summary.read_first)))
        if summary.rest:
            rest = _listed([self._point_line(point) for point in summary.rest])
            label = f"<summary>More: {count_points(summary.rest)}</summary>"
            parts += (f"<details>\n{label}", rest, "</details>")
        return "\n\n".join(parts)

    def _point_line(self, point: Point) -> str:
        subject = f" ({_subject_of(point.goal)})" if point.goal and self._goals[1:] else ""
        as_markdown = prose_line if point.kind.is_quote else inline
        text = as_markdown(point.public_text or point.text, MAX_CAVEAT_CHARS)
        return f"- **{point.kind.capitalize()}**{subject}: {text}"

    def _description(self) -> str:
        parts = []
        for script in dict.fromkeys(filter(None, (goal.script for goal in self._proposed))):
            is_alone = all(goal.is_by_script for goal in self._proposed)
            share = "the whole change, without an agent" if is_alone else "the first edits"
            parts.append(f"This script was run for {share}:\n\n{block(script, _SCRIPT_CHARS, 'sh')}")
        has_several = len(self._proposed) > 1
        texts = [goal.description(is_nested=has_several) for goal in self._proposed]
        if has_several:
            mark = "##" if any(texts) else "-"
            pairs = zip(self._proposed, texts, strict=True)
            texts = [f"{mark} {_subject_of(goal.goal)}\n\n{text}".strip() for goal, text in pairs]
        return bounded([*parts, *filter(None, texts)], _DESCRIPTIONS_CHARS, "\n\n")

    def _how_to_ask(self) -> str:
        jobs = list(filter(None, map(pull_job_of, self.jobs)))
        upkeeps = PullRecord(jobs).open_upkeeps if jobs else ()
        when = "when the person who started this work runs `convoy pr fix`"
        if any(upkeep.is_lasting for upkeep in upkeeps):
            when = "while codeconvoy looks after this pull request"
        merge = ""
        if jobs and PullRecord(jobs).merges:
            merge = (
                "**If you approve this, codeconvoy tests and merges it,** "
                f"unless the work was stopped. The check `{STATUS_NAME}` shows the present state. "
                "To hold it, add the label `hold` or `do-not-merge`, or comment `/convoy stop`. "
            )
        return (
            f"{merge}To ask for a change, comment on a line, or begin a comment with `/convoy`. "
            f"An agent answers people with write access {when}."
        )

    @cached_property
    def _proposed(self) -> list[ProposedGoal]:
        """The goals that have work in the diff."""
        by_task: dict[str, list[Change]] = {}
        for change in self.changes:
            by_task.setdefault(change.task_id, []).append(change)
        proposed = []
        for goal in self._goals:
            kept = [author.state.task.task_id for author in goal.authors if author.undone_status != UNDONE]
            if any(task_id in self.landed for task_id in kept):
                changes = [change for task_id in kept for change in by_task.get(task_id, ())]
                proposed.append(ProposedGoal(goal, changes))
        return proposed

    @cached_property
    def _goals(self) -> list[GoalView]:
        """Each goal with the authors of all jobs that have continued it. A campaign is one goal."""
        goals = []
        campaigns: dict[tuple[str, str], list[GoalView]] = {}
        for goal in filter(_is_requested, follow_goals(self._views, {}, "")):
            if (spec := _spec_of(goal.jobs[0])).until:
                campaigns.setdefault((spec.until, spec.goal), []).append(goal)
            else:
                goals.append(_as_in_diff(goal))
        for (finder, text), parts in campaigns.items():
            runs = (view for view in self._views if view.campaign and view.campaign.is_counted)
            own = [
                view for view in runs if (_spec_of(view.job).until, _spec_of(view.job).goal) == (finder, text)
            ]
            goals += (_as_campaign(parts, view) for view in own[-1:])
        return sorted(goals, key=lambda goal: goal.authors[0].job.submitted_at)

    def _has_landed(self, goal: GoalView) -> bool:
        return any(author.state.task.task_id in self.landed for author in goal.authors)

    def _goal_lines(self) -> Iterator[str]:
        by_script = {proposed.goal.task_id for proposed in self._proposed if proposed.is_by_script}
        for goal in self._summary.goals:
            role = SCRIPT_AUTHOR if goal.task_id in by_script else inline(goal.role, _LINE_CHARS)
            if goal.status is GoalStatus.DROPPED:
                outcome = f": {DROPPED}"
            elif not goal.has_succeeded:
                outcome = f": not done, {inline(goal.reason, _LINE_CHARS)}"
            elif goal.is_partly_undone:
                outcome = f": {DROP_LABELS[PARTLY_UNDONE]}"
            elif goal.is_incomplete:
                outcome = f": {INCOMPLETE}"
            else:
                outcome = "" if self._has_landed(goal) else ": no change"
            cost = dollars(goal.usd) if goal.usd else ""
            line = f"- [{' ' if outcome else 'x'}] {_subject_of(goal)} ({role}){outcome}"
            yield " · ".join(filter(None, (line, cost, inline(goal.turns, _LINE_CHARS))))

    def _resolved_issues(self) -> list[int]:
        resolved = set[int]()
        for job in self.jobs:
            spec = _spec_of(job)
            own = [goal for goal in self._goals if goal.authors[0].job is job]
            # A follow-up has the links of the job that it continues, but no goals of its own.
            for link in spec.pull_request.closes if spec.pull_request else ():
                needed = [goal for goal in own if link.task in ("", goal.authors[0].state.name)]
                if any(map(self._has_landed, needed)) and all(map(_is_complete, needed)):
                    resolved.add(link.issue)
        return sorted(resolved)

    def _review_lines(self) -> list[str]:
        return [
            f"- {inline(state.task.path or title_of(state.task.goal), TITLE_CHARS)}: "
            + inline(str(ballot), _LINE_CHARS)
            for job in self.jobs
            for state in _in_order(job)
            for ballot in ballots_of([state])
        ]

    @property
    def _ci(self) -> CiSpec | None:
        link = self.published.pull_request
        return link.settings.ci if link else None

    def _last_check(self) -> str:
        if self._ci is None:
            return ""
        required = f" Required: {inline(', '.join(self._ci.checks), _LINE_CHARS)}." if self._ci.checks else ""
        if self._ci.merge and not required:
            return "CI is the last check. If none runs and none is required, the local check decides.\n\n"
        return f"CI is the last check.{required}\n\n"

    def _check(self) -> str:
        check = "local check" if self._ci else "check"
        for job in reversed(self.jobs):
            for command, result in reversed(_checks(job)):
                when = "" if job is self.jobs[-1] else ", before the latest job"
                outcome = "passed" if result.passed else f"failed with exit status {result.exit_code}"
                parts = [f"The {check} {outcome if result.executed else 'could not run'}{when}."]
                if result.is_ref_red and result.effect is not Effect.WORSE:
                    parts.append(f"The base fails by itself: {inline(result.reason, _FINDING_CHARS)}")
                parts += [block(command, _OUTPUT_CHARS)] if command else []
                if not result.passed and result.detail.strip():
                    parts.append(block(last_lines(result.detail, _OUTPUT_CHARS), _OUTPUT_CHARS))
                return "\n\n".join(parts)
        has_check = any(_spec_of(job).check for job in self.jobs)
        if has_check:
            return f"The job ended before its last {check}."
        return f"No {check} is set."

    def _changed_tests(self) -> str:
        states = (state for job in self.jobs for state in _in_order(job) if state.task.task_id in self.landed)
        names = dict.fromkeys(name for state in states for name in state.changed_tests)
        lines = [f"- {inline(name, _FINDING_CHARS)}" for name in names if name not in self.added_tests]
        if lines:
            return f"\n\nTests that changed with the code:\n\n{_listed(lines)}"
        return ""

    def _cost(self) -> str:
        jobs = counted(len(self.jobs), "job")
        if not (usd := self._summary.usd):
            return f"No cost was reported in {jobs}."
        return f"{'' if all(map(has_ledger, self.jobs)) else 'At least '}{dollars(usd)} in {jobs}."


def _spec_of(job: JobState) -> JobSpec:
    assert job.spec is not None, "a job of a workspace has a spec"
    return job.spec


def _subject_of(goal: GoalView) -> str:
    path = goal.authors[0].state.task.path
    return inline(": ".join(filter(None, (path, goal.title))), _LINE_CHARS)


def _is_complete(goal: GoalView) -> bool:
    return goal.has_succeeded and not (goal.is_partly_undone or goal.is_incomplete)


def _is_settled(goal: GoalView) -> bool:
    last = goal.authors[-1]
    is_given_up = outcome_of(last.job, last.job.units[last.state.unit]) is UnitOutcome.GIVEN_UP
    return is_given_up or goal.has_succeeded or goal.status is GoalStatus.DROPPED


def _has_done_its_work(job: JobState) -> bool:
    has_begun = job.units or job.campaign.curve or job.purpose.is_update
    if job.ends_as not in (JobStatus.SUCCEEDED, JobStatus.FAILED) or not has_begun:
        return False
    results = [state.result for state in _in_order(job) if _is_final_check(state)]
    has_passed = all(isinstance(result, Checked) and result.passed for result in results[-1:])
    if list_gaps(Step(job)):  # a job that could not publish is failed, and may lack these as well
        return False
    if job.campaign.curve:  # the problems of its failed tasks have gone to others
        return has_passed and not job.campaign.left
    return has_passed and not any(outcome_of(job, unit).is_owed for unit in job.units.values())


def _is_final_check(state: TaskState) -> bool:
    kind = kind_of(state.task.work)
    return kind.result is Checked and kind.follows_close


def _in_order(job: JobState) -> list[TaskState]:
    return sorted(job.tasks.values(), key=lambda state: state.number)


def _is_requested(goal: GoalView) -> bool:
    """Return whether a user has asked for a goal. A reviewer's commit that an agent has adapted is none."""
    tasks = (author.state.task for author in goal.all_authors)
    return any(kind_of(task.work).takes_messages and task.origin_job_id for task in tasks)


def _as_in_diff(goal: GoalView) -> GoalView:
    """Return a goal as the diff has it: a stopped follow-up does not undo the work that was done before."""
    authors = [author for author in goal.all_authors if kind_of(author.state.task.work).takes_messages]
    goal = replace(goal, title=title_of(authors[0].state.task.goal), authors=authors)
    return replace(goal.with_status(goal.earlier), has_succeeded=True) if goal.earlier else goal


def _as_campaign(parts: Sequence[GoalView], last: JobView) -> GoalView:
    """Return the tasks of a campaign as one goal, which the count of its `last` job decides."""
    assert last.campaign is not None, "the job is a campaign"
    status = GoalStatus.STOPPED if last.campaign.left else GoalStatus.READY
    if last.status == DROPPED:
        status = GoalStatus.DROPPED
    return GoalView(
        title_of(_spec_of(last.job).goal),
        last,
        status,
        last.campaign.progress,
        role=parts[0].role,
        authors=[author for part in parts for author in _as_in_diff(part).authors],
        paid_tasks=[task for part in parts for task in part.paid_tasks],
        has_succeeded=status is GoalStatus.READY,
    )


def _checks(job: JobState) -> list[tuple[str, Checked]]:
    return [
        (state.task.command, state.result)
        for state in _in_order(job)
        if _is_final_check(state) and isinstance(state.result, Checked)
    ]


def _listed(lines: Sequence[str]) -> str:
    return bounded(lines, MAX_LIST_CHARS)
