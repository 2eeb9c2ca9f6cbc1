"""Formats the labelled rows below the goals in a job's summary, such as `spent`, `branch` and `next`."""

from collections.abc import Iterator, Sequence

from codeconvoy.orchestrator.fleet.client_records import open_command
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain, short_line
from codeconvoy.orchestrator.ui.cli.terminal.campaign import campaign_summary
from codeconvoy.orchestrator.ui.cli.terminal.cells import Importance, Row
from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows_of_job
from codeconvoy.orchestrator.ui.cli.terminal.tasks import question_lines
from codeconvoy.orchestrator.views.coverage import command_rows, trial_rows
from codeconvoy.orchestrator.views.jobs.avoidable_cost import avoidable_line
from codeconvoy.orchestrator.views.jobs.cost import cost_line
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import describe_revision
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.orchestrator.views.tasks.waiting import further_troubles
from codeconvoy.orchestrator.views.titles import describe_link, reason_of, subject_of
from codeconvoy.schemas.budget import NANO, dollars
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.life_cycle.outcome import UnitOutcome, outcome_of
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobMode
from codeconvoy.schemas.text.excerpts import first_names

TESTS_SHOWN = 10
TROUBLES_SHOWN = 3
FILES_SHOWN = 10
_MERGED = {
    Strategy.THREE_WAY: "by git",
    Strategy.STRUCTURAL: "by structure",
    Strategy.SEMANTIC: "by the merger",
    Strategy.REWORK: "by the later agent",
    Strategy.HUMAN: "by a person",
    Strategy.LAST_WRITER_WINS: "later edit taken",
    Strategy.FIRST_WRITER_WINS: "earlier edit taken",
}


def job_rows(
    view: JobView,
    now: int,
    drafts: Sequence[tuple[str, str]] = (),
    inbox: BranchInbox | None = None,
    moves: Sequence[tuple[str, str]] = (),
) -> Iterator[Row]:
    """Yield the labelled rows of a job's summary: why it ended, its changes, cost, branch, next command.

    `drafts` has a goal's title and a command for each task that has left edits. `inbox` is the result that
    the job is part of, if that is known. `moves` has the old and the new path of each moved file.
    """
    job = view.job
    yield Row("job", job.job_id)
    if reason := _reason(view, inbox):
        yield Row("reason", reason, Importance.NOTABLE)
    yield from (Row("revised", plain(describe_revision(revision))) for revision in job.planning.revisions)
    yield from _commands(job)
    yield from _product(view, moves)
    if (campaign := view.campaign) is not None:
        yield from campaign_summary(campaign)
    if tests := view.changed_tests:
        yield Row("adapted", plain(f"tests that changed with the code: {first_names(tests, TESTS_SHOWN)}"))
    if view.edits_sent_back:
        yield Row("sent back", f"{counted(view.edits_sent_back, 'change')} that broke the check")
    if view.ci_note:
        yield Row("check", view.ci_note, Importance.NOTABLE)
    yield from _words_of_agents(view)
    if view.troubles and (campaign is None or job.status is not JobStatus.SUCCEEDED):
        for trouble in further_troubles(job)[:TROUBLES_SHOWN]:
            yield Row("problem", short_line(str(trouble)), Importance.NOTABLE)
        yield Row("tasks", f"`convoy tasks {job.job_id[:SHORT_ID]}` lists what is not done, and why")
    yield from _costs(view)
    yield from (Row("draft", f"{plain(goal)}: {command}") for goal, command in drafts)
    yield from _whereabouts(view, now)
    yield from (Row(name, value, Importance.NEXT) for name, value in next_rows_of_job(view, inbox))


def _reason(view: JobView, inbox: BranchInbox | None) -> str:
    """Return why a job has ended, without what the rows of its goals show or have outdated."""
    job = view.job
    unfinished = [goal for goal in goals_now(view, inbox) if not goal.has_succeeded]
    if unfinished and all(goal.status.is_stuck for goal in unfinished) and job.closing.remarks == ():
        return ""
    given_up = {name for name, unit in job.units.items() if outcome_of(job, unit) is UnitOutcome.GIVEN_UP}
    is_settled = inbox is not None and inbox.is_settled(job)
    reason = reason_of(job, count="", listed=job.units.keys() if is_settled else given_up)
    if (verdict := job.planning.verdict) and verdict.missing:  # that is the first point
        reason = reason.replace(f"; {verdict.gap}", "").removeprefix(verdict.gap).lstrip("; ")
    return plain(reason)


def _words_of_agents(view: JobView) -> Iterator[Row]:
    campaign = view.campaign
    for task in view.tasks:
        if task.answer and campaign is None:  # those of a campaign explain what has resisted
            answer = f"“{subject_of(task.state.task)}”: {without_mark(task.answer)}"
            yield Row("answer", plain(answer), Importance.ANSWER)
        if task.state.blocker:
            continue
        if task.state.open_question is not None and task.state.open_question.preamble:
            yield Row("wrote", plain(task.state.open_question.preamble), Importance.NOTABLE)
        yield from map(Row, ("question", ""), question_lines(task.state), strict=False)


def _costs(view: JobView) -> Iterator[Row]:
    job = view.job
    if line := cost_line(view):
        yield Row("spent", line)
    if job.ledger.models:
        yield Row("model", plain(", ".join(job.ledger.models)), Importance.NOTABLE)
    for reason, nano_usd in job.ledger.assumed.items():
        yield Row("assumed", f"{dollars(nano_usd / NANO)}: {plain(reason)}", Importance.NOTABLE)
    if line := avoidable_line(job.turn_costs, view.usd, {state.task.role for state in job.tasks.values()}):
        yield Row("avoidable", line, Importance.NOTABLE)


def _product(view: JobView, moves: Sequence[tuple[str, str]]) -> Iterator[Row]:
    """Yield the rows on the job's plan, its settings, or its changes."""
    job = view.job
    if job.spec is not None and job.spec.plan_only and job.planned is not None:
        command = f"convoy plan --job {job.job_id[:SHORT_ID]}"
        yield Row("plan", f"stored; `{command}` writes a copy", Importance.NOTABLE)
    elif job.setup is not None:
        if job.spec and job.spec.setup and job.membership.group is None:
            command = f"convoy init{' --force' if job.spec.setup.replaced else ''} --agent-setup"
            yield Row("write", f"`{command}` writes these settings, at no cost", Importance.NOTABLE)
        rows = (*command_rows(job.setup.settings), *trial_rows(job.setup))
        yield from (Row(name, plain(value), Importance.NOTABLE) for name, value in rows)
    else:
        yield from _results(view, moves)


def _whereabouts(view: JobView, now: int) -> Iterator[Row]:
    """Yield where the work is, and the command that shows it."""
    if (published := view.published) is not None:
        yield Row("branch", f"{published.branch}, {counted(published.commits, 'commit')}", Importance.IF_ROOM)
    if (link := view.pull_request) is not None and (described := describe_link(link)):
        yield Row("pr", plain(described), Importance.NOTABLE)
    elif view.pull is not None:
        yield Row("pr", plain(view.pull.link.url), Importance.NOTABLE)
    if (pull := view.pull_status) and pull.reported_at:
        lines = (pull.describe(now), *pull.further_lines)
        yield from (Row("", plain(line), Importance.NOTABLE) for line in lines)
    if published is not None:
        yield Row("diff", f"convoy diff {view.job.job_id[:SHORT_ID]}")
        yield Row("open", open_command(view.job.job_id), Importance.IF_ROOM)


def _commands(job: JobState) -> Iterator[Row]:
    preflight = preflight_of(job)
    short = job.job_id[:SHORT_ID]
    if job.status is JobStatus.TIMED_OUT:
        command = "the group's command" if job.membership.group else f"`convoy retry {short}`"
        yield Row("limit", f"for more time, add --max-time DURATION to {command}", Importance.NOTABLE)
    for last in job.prepare_runs[-1:]:
        yield Row("prepare", f"{counted(last.number, 'run')}; last reason: {short_line(last.reason)}")
    if has_failed_setup := preflight is not None and not preflight.executed:
        command = "repeat the group's command with" if job.membership.group else f"convoy retry {short}"
        shell = "`convoy shell` opens the same sandbox. Correct a command in convoy.toml, and retry"
        repair = f"if the goal is to repair `prepare` or the check: {command} --no-preflight"
        yield Row("setup", shell, Importance.NOTABLE)
        yield Row("", repair, Importance.NOTABLE)
    has_failed = job.status in (JobStatus.FAILED, JobStatus.PARTIAL)
    if has_failed and job.imported and job.spec and (job.spec.prepare or job.spec.check):
        # Otherwise the goals show why the job has failed.
        importance = Importance.NOTABLE if has_failed_setup or not job.units else Importance.DETAIL
        yield Row("output", f"`convoy output {short}` prints all output of prepare and the check", importance)


def _results(view: JobView, moves: Sequence[tuple[str, str]]) -> Iterator[Row]:
    job = view.job
    changed = {role: paths.difference(old for old, _ in moves) for role, paths in view.files_changed.items()}
    roles = ", ".join(f"{role} {len(paths)}" for role, paths in changed.items())
    if not any(changed.values()) and job.purpose.is_update:
        yield Row("changed", "no goal was adapted by its agent")
    elif len(changed) > 1:  # the verdict has the total
        yield Row("changed", f"files by role: {roles}")
    if new := sorted(set(view.new_files).difference(new for _, new in moves)):
        yield Row("new", plain(first_names(new, FILES_SHOWN)))
    if moved := [f"{old} to {new}" for old, new in moves]:
        yield Row("moved", plain(first_names(moved, FILES_SHOWN)), Importance.IF_ROOM)
    if resolved := job.tally.resolved:
        merged = sorted(resolved.items(), key=lambda item: -item[1])
        ways = ", ".join(f"{count} {_MERGED[Strategy(name)]}" for name, count in merged)
        edits = counted(sum(resolved.values()), "edit")
        yield Row("merged", f"{edits} of files that others edited at once: {ways}", Importance.IF_ROOM)
    if job.spec is not None and job.spec.accept.reviewers:
        authors = {state.author for state in job.tasks.values() if state.author}
        accepted = sum(1 for author in authors if job.tasks[author].changed)
        votes = f"{counted(job.tally.approvals, 'approval')}, {counted(job.tally.rejections, 'rejection')}"
        yield Row("reviews", f"{accepted} of {counted(len(authors), 'change')} accepted; {votes}")
    elif job.spec is not None and job.spec.pipeline.review and JobMode.FILES in job.spec.mode:
        approved, asked = view.files_approved
        yield Row("reviews", f"{approved} of {asked} changed files approved")
    if (tests := view.tests).asked:
        yield Row("tests", plain(str(tests)), Importance.NOTABLE)
