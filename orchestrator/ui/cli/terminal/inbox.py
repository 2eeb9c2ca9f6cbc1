"""Formats the results of the user's branches, for `convoy status`."""

import sys
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from rich.text import Text

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.ui.cli.terminal.campaign import count_line
from codeconvoy.orchestrator.ui.cli.terminal.cells import count_rows, fitted, named_row, one_line
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import Request, request_of_question, requests_of
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import REVIEW_COMMAND, least_height, summary_lines
from codeconvoy.orchestrator.views.jobs.cost import spending
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus
from codeconvoy.orchestrator.views.results.inbox import ENDED, BranchInbox, goals_now, status_now
from codeconvoy.orchestrator.views.results.job_step import step_of
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.orchestrator.views.tasks.waiting import job_delays
from codeconvoy.orchestrator.views.titles import quoted_titles
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import NextStep, apply_instead
from codeconvoy.schemas.pull_request.record import PullRecord

OTHERS_SHOWN = 5
_AT_WORK = (GoalStatus.WORKING, GoalStatus.SENT_BACK, GoalStatus.BEING_CHECKED)
_RESTORE_ROWS = 3


def inbox_lines(
    inbox: BranchInbox, summary: Summary, now: int, width: int, height: int | None, *, can_review: bool
) -> list[Text]:
    """Return the lines of `convoy status` for one result: summary, open questions, next command.

    The lines are shortened to fit `height`, which is None in a pipe.
    """
    kept = [goal for goal in summary.goals if goal.status is not GoalStatus.DROPPED]
    if inbox.is_idle:
        kept = [goal.with_status(GoalStatus.PAUSED) if goal.status in _AT_WORK else goal for goal in kept]
    summary = replace(summary, goals=kept)
    rows = [named_row(name, value) for name, value in _rows(inbox, now)]
    can_review = can_review and bool(inbox.kept_goals)
    if can_review and not summary.rest:  # else the count of the rest names that command
        rows.append(named_row("review", REVIEW_COMMAND))
    room = sys.maxsize if height is None else height - count_rows(rows, width)
    requests = list(_requests(inbox))
    below = _whole_lines(requests)
    if count_rows(below, width) > room - least_height(summary):  # "Read first" has their start
        below = _whole_lines([request for request in requests if not request.keys])
    room -= count_rows(below, width)
    if (branches := ", ".join(inbox.holding_branches)) and room > least_height(summary):
        below.append(named_row("branch", one_line(branches)))
        room -= 1
    more = REVIEW_COMMAND if can_review else "convoy status | less"
    head = summary_lines(summary, Text(one_line(inbox.branch), "bold"), width, room, more if height else "")
    return [*head, *below, *rows]


def _whole_lines(requests: Sequence[Request]) -> list[Text]:
    return [Text(line) for request in requests for line in str(request).splitlines()]


def _requests(inbox: BranchInbox) -> Iterator[Request]:
    for view in inbox.open_views:
        yield from (request for request in requests_of(view) if not request.is_blocker)
    for goal in inbox.goals:
        if goal.status is GoalStatus.NEEDS_YOU and goal.job.ended and not goal.blocker:
            asking = (task.state for task in goal.authors if task.state.open_question)
            yield from map(request_of_question, asking)


def _rows(inbox: BranchInbox, now: int) -> Iterator[tuple[str, str]]:
    records = {view.pull.link.url: view.pull for view in inbox.views if view.pull}
    # Among several pull requests, a job stands with its own.
    urls = {records[pull.url].workspace: pull.url for pull in inbox.pulls} if len(inbox.pulls) > 1 else {}
    job_rows: defaultdict[str | None, list[tuple[str, str]]] = defaultdict(list)
    for view in inbox.open_views or inbox.views[-1:]:
        url = urls.get(view.job.spec.workspace) if view.job.spec else None
        job_rows[url] += _job_rows(view, inbox, now)
    yield from _dropped_rows(inbox)
    yield from job_rows[None]
    if inbox.problem:
        yield "problem", one_line(inbox.problem)
    if inbox.is_idle:
        yield "paused", "no fleet works on it"
    for pull in inbox.pulls:
        yield "pr", one_line(pull.url)
        yield "", one_line(pull.describe(now))
        yield from (("", line) for line in _pull_notes(pull))
        yield from _pull_goal_rows(inbox, records[pull.url])
        yield from job_rows[pull.url]
        if pull.turn:
            yield "awaits", pull.turn.phrase
    if inbox.pull_request is not None and all(pull.url != inbox.pull_request.url for pull in inbox.pulls):
        yield "pr", one_line(inbox.pull_request.url)
    yield from (("note", one_line(note)) for note in (*inbox.presumptions, *_lost_branch_notes(inbox)))
    if inbox.main_part is not inbox and inbox.left_out:
        yield "note", one_line(inbox.left_out)
    yield from next_rows(inbox)
    if command := apply_instead(inbox.facts, current_audience()):
        yield "or", f"{command}, to take what is ready"


def _dropped_rows(inbox: BranchInbox) -> Iterator[tuple[str, str]]:
    """Name the dropped goals. A closed pull request names its own, and a campaign hands its own out again."""
    dropped = (goal for goal in inbox.goals if goal.status is GoalStatus.DROPPED and not goal.closed_pull)
    if titles := [goal.title for goal in dropped if goal.job.spec and not goal.job.spec.until]:
        yield "dropped", one_line(quoted_titles(titles))
    dropped_last = [goal for goal in inbox.history if goal.status is GoalStatus.DROPPED][-_RESTORE_ROWS:]
    for goal in filter(inbox.can_restore, dropped_last) if inbox.to_apply else ():
        yield (
            "restore",
            f"convoy retry {goal.goal_id[:SHORT_ID]}, for {one_line(quoted_titles([goal.title]))}",
        )


def _job_rows(view: JobView, inbox: BranchInbox, now: int) -> Iterator[tuple[str, str]]:
    if status_now(view, inbox) in (JobStatus.SUCCEEDED, ENDED) and view.campaign is None:
        return  # the verdict has it all
    parts = (
        f"{view.job.job_id[:SHORT_ID]} {status_now(view, inbox)}",
        count_line(campaign) if (campaign := view.campaign) else "",
        spending(view),
    )
    is_shown_by_goals = view.status == JobStatus.RUNNING and view.job.units and view.campaign is None
    if not (inbox.is_local and is_shown_by_goals):
        yield "job", " · ".join(filter(None, parts))
    if reason := view.job.pause_reason(now):
        yield "paused", one_line(reason)
    yield from (("delayed", one_line(delay)) for delay in job_delays(view.job) if delay != reason)


def _pull_notes(pull: PullStatus) -> list[str]:
    return [one_line(line) for line in (*pull.further_lines, pull.note) if line]


def _pull_goal_rows(inbox: BranchInbox, record: PullRecord) -> Iterator[tuple[str, str]]:
    """Name the goals of a pull request, unless they are just those of the table above."""
    kept = [goal.title for goal in inbox.kept_goals if goal.workspace == record.workspace]
    if kept and (len(inbox.pulls) > 1 or len(kept) < len(inbox.kept_goals)):
        yield "goals", one_line(quoted_titles(kept))
    if closed := [goal for goal in inbox.goals if goal.closed_pull == record.link.url]:
        titles = one_line(quoted_titles(goal.title for goal in closed))
        last = max((goal.jobs[-1] for goal in closed), key=lambda job: job.submitted_at)
        yield "dropped", f"{titles}. To keep that work: convoy apply {last.job_id[:SHORT_ID]}"


def _lost_branch_notes(inbox: BranchInbox) -> Iterator[str]:
    if inbox.is_branch_gone and inbox.to_apply and inbox.pull_request is None:
        titles = quoted_titles(goal.title for goal in inbox.to_apply)
        yield f"The branch {inbox.branch} is gone, so later jobs will not include {titles}"


def _step_rows(step: NextStep) -> Iterator[tuple[str, str]]:
    if step.refusal:
        yield "refused", one_line(step.refusal)
    if step.before:
        yield "next", one_line(step.before)
        yield "then", step.command
    elif step.command:
        yield "next", step.command
    if step.goal:
        yield "for", f"“{one_line(step.goal)}”"


def next_rows_of_job(view: JobView, inbox: BranchInbox | None) -> Iterator[tuple[str, str]]:
    """Return the rows with the next command that end a job's summary.

    `inbox` is the result that the job is part of, if that is known.
    """
    if inbox is None:
        return _step_rows(step_of(view, None))
    return next_rows(inbox.seen_from(view.job), {goal.goal_id for goal in goals_now(view, inbox)})


def next_rows(inbox: BranchInbox, among: Collection[str] | None = None) -> Iterator[tuple[str, str]]:
    """Yield the rows `next` and `drop`: the next command, and how to drop a stopped or asking goal.

    If the screen shows only some goals, `among` has their ids. Another goal then gets the row `drop` only if
    it needs the user.
    """
    yield from _step_rows(inbox.next_step)
    shown = {goal.goal_id for goal in inbox.goals} if among is None else among
    stopped = [
        goal
        for goal in inbox.goals
        if goal.status is GoalStatus.NEEDS_YOU or (goal.is_unfinished and goal.goal_id in shown)
    ]
    if not stopped or inbox.open_views:
        return
    if len({goal.drop_id for goal in stopped}) > 1:
        yield "drop", "convoy undo GOAL, to drop a goal with all of its changes"
    else:
        goal = stopped[0]
        name = "" if goal.goal_id in shown else one_line(f": {quoted_titles([goal.title])} ({goal.phrase})")
        yield "drop", f"convoy undo {goal.drop_id[:SHORT_ID]}, to drop {goal.dropped_part}{name}"


def other_lines(inboxes: Sequence[BranchInbox], main: BranchInbox, now: int, width: int) -> Iterator[Text]:
    """Yield the rows `also` of `convoy status`: the pending results other than `main`.

    Each is followed by its open pull requests.
    """
    pending = [inbox for inbox in inboxes if inbox.is_pending and inbox is not main]
    pending.sort(key=lambda inbox: (not inbox.is_own, not inbox.is_branch_gone))
    has_many_repositories = len({inbox.repository for inbox in inboxes}) > 1
    for inbox in pending[:OTHERS_SHOWN]:
        repository = f"{inbox.repository.rstrip('/').rpartition('/')[2]}:" if has_many_repositories else ""
        name = fitted(one_line(repository + inbox.branch), width // 4).rstrip()
        owner = "" if inbox.is_own else inbox.owner or "no owner"
        parts = (name, owner, inbox.progress, inbox.next_step.before or inbox.next_step.command)
        yield named_row("also", " · ".join(filter(None, parts)))
        yield from (named_row("", one_line(note)) for note in _lost_branch_notes(inbox))
        for pull in inbox.open_pulls:
            yield named_row("", one_line(f"{pull.url} {pull.describe(now)}"))
            yield from (named_row("", line) for line in _pull_notes(pull))
    if (more := len(pending) - OTHERS_SHOWN) > 0:
        yield named_row("also", f"{counted(more, 'more result')}: convoy jobs")
