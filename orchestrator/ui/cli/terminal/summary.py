"""Formats the named rows that follow the verdict and the goals of one job."""

from collections.abc import Iterator, Sequence

from codeconvoy.orchestrator.fleet.client_records import open_command
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain, short_line
from codeconvoy.orchestrator.ui.cli.terminal.campaign import campaign_summary
from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows_of_job
from codeconvoy.orchestrator.ui.cli.terminal.reviews import review_summary
from codeconvoy.orchestrator.ui.cli.terminal.tasks import question_lines
from codeconvoy.orchestrator.views.coverage import command_rows, trial_rows
from codeconvoy.orchestrator.views.jobs.avoidable_cost import avoidable_line
from codeconvoy.orchestrator.views.jobs.cost import cost_line
from codeconvoy.orchestrator.views.jobs.goals import GoalView, ResultState
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import describe_revision
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.orchestrator.views.tasks.waiting import further_troubles
from codeconvoy.orchestrator.views.titles import describe_link, reason_of, subject_of
from codeconvoy.schemas.budget import NANO, dollars
from codeconvoy.schemas.events import Strategy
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


def summary(
    view: JobView,
    now: int,
    drafts: Sequence[tuple[str, str]] = (),
    inbox: BranchInbox | None = None,
    moves: Sequence[tuple[str, str]] = (),
) -> Iterator[tuple[str, str]]:
    """Yield the name and the value of each row: what is on the job's branch, and why the rest is not.

    `drafts` has a goal and a command for each task that has left edits. `inbox` is the result that the job
    is part of, if that is known. `moves` are those of its `DiffSize`.
    """
    job = view.job
    yield "job", job.job_id
    if reason := _reason(job, goals_now(view, inbox)):
        yield "reason", reason
    yield from (("revised", plain(describe_revision(revision))) for revision in job.planning.revisions)
    yield from _commands(job)
    yield from _product(view, moves)
    if (campaign := view.campaign) is not None:
        yield from campaign_summary(campaign)
    if tests := view.changed_tests:
        yield "adapted", plain(f"tests that changed with the code: {first_names(tests, TESTS_SHOWN)}")
    if view.edits_sent_back:
        yield "sent back", f"{counted(view.edits_sent_back, 'change')} that broke the check"
    if view.ci_note:
        yield "check", view.ci_note
    yield from _words_of_agents(view)
    if view.troubles and (campaign is None or job.status is not JobStatus.SUCCEEDED):
        for trouble in further_troubles(job)[:TROUBLES_SHOWN]:
            yield "problem", short_line(str(trouble))
        yield "tasks", f"`convoy tasks {job.job_id[:SHORT_ID]}` lists what is not done, and why"
    if line := cost_line(view):
        yield "spent", line
    if job.ledger.models:
        yield "model", plain(", ".join(job.ledger.models))
    for reason, nano_usd in job.ledger.assumed.items():
        yield "assumed", f"{dollars(nano_usd / NANO)}: {plain(reason)}"
    if line := avoidable_line(job.turn_costs, view.usd, {state.task.role for state in job.tasks.values()}):
        yield "avoidable", line
    yield from (("draft", f"{plain(goal)}: {command}") for goal, command in drafts)
    yield from _whereabouts(view, now)
    yield from next_rows_of_job(view, inbox)


def _reason(job: JobState, goals: Sequence[GoalView]) -> str:
    """Return why a job has ended, unless that only repeats the points on its goals."""
    listed = (ResultState.STOPPED, ResultState.NEEDS_YOU)
    is_listed = [goal.result in listed for goal in goals if not goal.state.is_done]
    if is_listed and all(is_listed) and job.closing.remarks == ():
        return ""
    reason = reason_of(job, count="")
    if (verdict := job.planning.verdict) and verdict.missing:  # that is the first point
        reason = reason.replace(f"; {verdict.gap}", "").removeprefix(verdict.gap).lstrip("; ")
    return plain(reason)


def _words_of_agents(view: JobView) -> Iterator[tuple[str, str]]:
    campaign = view.campaign
    for task in view.tasks:
        if task.answer and campaign is None:  # those of a campaign explain what has resisted
            yield "answer", f"“{plain(subject_of(task.state.task))}”: {plain(without_mark(task.answer))}"
        if task.state.blocker:
            continue
        if task.state.open_question is not None and task.state.open_question.preamble:
            yield "wrote", plain(task.state.open_question.preamble)
        yield from zip(("question", ""), question_lines(task.state), strict=False)


def _product(view: JobView, moves: Sequence[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield the rows on the job's plan, its settings, or its changes."""
    job = view.job
    if job.spec is not None and job.spec.plan_only and job.planned is not None:
        yield "plan", f"stored; `convoy plan --job {job.job_id[:SHORT_ID]}` writes a copy"
    elif job.setup is not None:
        if job.spec and job.spec.setup and job.membership.group is None:
            force = " --force" if job.spec.setup.replaced else ""
            yield "write", f"`convoy init{force} --agent-setup` writes these settings, at no cost"
        rows = (*command_rows(job.setup.settings), *trial_rows(job.setup))
        yield from ((name, plain(value)) for name, value in rows)
    else:
        yield from _results(view, moves)


def _whereabouts(view: JobView, now: int) -> Iterator[tuple[str, str]]:
    """Yield where the work is, and the command that shows it."""
    job = view.job
    short = view.job.job_id[:SHORT_ID]
    published = job.published if job.published is not None and job.published.commits else None
    if published is not None:
        yield "branch", f"{published.branch}, {counted(published.commits, 'commit')}"
    if (link := view.pull_request) is not None and (described := describe_link(link)):
        yield "pr", plain(described)
    elif view.pull is not None:
        yield "pr", plain(view.pull.link.url)
    if (pull := view.pull_status) and pull.reported_at:
        yield "", plain(pull.describe(now))
        yield from (("", plain(line)) for line in pull.further_lines)
    if published is not None:
        yield "diff", f"convoy diff {short}"
        yield "open", open_command(job.job_id)


def _commands(job: JobState) -> Iterator[tuple[str, str]]:
    preflight = preflight_of(job)
    short = job.job_id[:SHORT_ID]
    has_failed = job.status in (JobStatus.FAILED, JobStatus.PARTIAL)
    if job.status is JobStatus.TIMED_OUT:
        command = "the group's command" if job.membership.group else f"`convoy retry {short}`"
        yield "limit", f"for more time, add --max-time DURATION to {command}"
    for last in job.prepare_runs[-1:]:
        yield "prepare", f"{counted(last.number, 'run')}; last reason: {short_line(last.reason)}"
    if preflight is not None and not preflight.executed:
        command = "repeat the group's command with" if job.membership.group else f"convoy retry {short}"
        yield "setup", "`convoy shell` opens the same sandbox. Correct a command in convoy.toml, and retry"
        yield "", f"if the goal is to repair `prepare` or the check: {command} --no-preflight"
    if has_failed and job.imported and job.spec and (job.spec.prepare or job.spec.check):
        yield "output", f"`convoy output {short}` prints all output of prepare and the check"


def _results(view: JobView, moves: Sequence[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    job = view.job
    changed = {role: paths.difference(old for old, _ in moves) for role, paths in view.files_changed.items()}
    roles = ", ".join(f"{role} {len(paths)}" for role, paths in changed.items())
    if not any(changed.values()) and job.purpose.is_update:
        yield "changed", "no goal was adapted by its agent"
    elif len(changed) > 1:  # the verdict has the total
        yield "changed", f"files by role: {roles}"
    if new := sorted(set(view.new_files).difference(new for _, new in moves)):
        yield "new", plain(first_names(new, FILES_SHOWN))
    if moves:
        yield "moved", plain(first_names([f"{old} to {new}" for old, new in moves], FILES_SHOWN))
    if resolved := job.tally.resolved:
        merged = sorted(resolved.items(), key=lambda item: -item[1])
        ways = ", ".join(f"{count} {_MERGED[Strategy(name)]}" for name, count in merged)
        yield (
            "merged",
            f"{counted(sum(resolved.values()), 'edit')} of files that others edited at once: {ways}",
        )
    if job.spec is not None and job.spec.accept.reviewers:
        yield "reviews", review_summary(job)
    elif job.spec is not None and job.spec.pipeline.review and JobMode.FILES in job.spec.mode:
        approved, asked = view.files_approved
        yield "reviews", f"{approved} of {asked} changed files approved"
    if (tests := view.tests).asked:
        yield "tests", plain(str(tests))
