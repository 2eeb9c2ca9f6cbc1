"""Formats a job for people and programs."""

import shlex
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from codeconvoy.orchestrator.cli.common import SHORT_ID, counted, duration, plain
from codeconvoy.orchestrator.cli.terminal.gate import gate_changes, gate_lines, gate_summary, running_checks
from codeconvoy.orchestrator.cli.terminal.reviews import (
    decision_lines,
    new_decisions,
    review_progress,
    review_summary,
)
from codeconvoy.orchestrator.views.cost import budget_line as budget_line
from codeconvoy.orchestrator.views.decisions import open_decisions
from codeconvoy.orchestrator.views.left_work import job_commands
from codeconvoy.orchestrator.views.results import (
    answer_of,
    awaited_by,
    describe_link,
    describe_overlap,
    files_approved,
    files_changed,
    label_of,
    left_in_queue,
    open_conflicts,
    open_questions,
    overlaps_of,
    pull_request_of,
    subject_of,
    tests_of,
    trouble_of,
    troubles_of,
    warnings_of,
    weakening_tasks,
)
from codeconvoy.orchestrator.views.results import elapsed_seconds as elapsed_seconds
from codeconvoy.schemas.budget import NANO, dollars, has_cap
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.findings import describe_findings
from codeconvoy.schemas.job.delay_causes import cause_of
from codeconvoy.schemas.job.preflight import is_preflight, preflight_of
from codeconvoy.schemas.job.state import (
    GIT_ROLE,
    MERGE_ROLE,
    RUNNER_ROLE,
    JobState,
    Stage,
    TaskState,
    TaskStatus,
)
from codeconvoy.schemas.job.step import task_for_worker
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Checked, Planned
from codeconvoy.schemas.tasks import CheckWork, EditWork, Task
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.agents.coding.progress import Activity
from codeconvoy.workers.git.source import Remote, locate

STATUS_STYLE = {
    JobStatus.RUNNING: "cyan",
    JobStatus.ENDING: "cyan",
    JobStatus.SUCCEEDED: "green",
    JobStatus.PARTIAL: "yellow",
}
"""All others are red."""
ACTIVITIES_SHOWN = 12
"""Coding agents at work."""
TROUBLES_SHOWN, CONFLICTS_SHOWN = 3, 5
BLOCKED_SHOWN = 5


def unique_length(ids: Sequence[str]) -> int:
    """How many first characters tell these ids apart."""
    apart = len(set(ids))
    lengths = range(SHORT_ID, max(map(len, ids), default=SHORT_ID))
    return next((n for n in lengths if len({one[:n] for one in ids}) == apart), lengths.stop)


def spent(job: JobState) -> dict[str, float] | None:
    """What a job's model calls have cost, in the units of its budget, and how many there were; None for a
    job without one: nobody counts. Calls of which nobody knows count in full."""
    if job.spec is None or not has_cap(job.spec.budget):
        return None
    total = job.ledger.total
    return {
        "usd": total.usd,
        "tokens": total.tokens,
        "seconds": total.ms / 1000,
        "calls": job.ledger.calls,
        "assumed_usd": sum(job.ledger.assumed.values()) / NANO,
    }


def unit_counts(job: JobState) -> dict[str, int]:
    """How many units stand at each stage."""
    found = Counter(unit.stage for unit in job.units.values())
    return {stage.value: found[stage] for stage in Stage if found[stage]}


def task_counts(job: JobState) -> dict[str, dict[str, int]]:
    """How many tasks of each role stand where."""
    roles: dict[str, Counter[str]] = {}
    for state in job.tasks.values():
        roles.setdefault(state.task.role, Counter())[state.status.value] += 1
    return {
        role: {s.value: found[s] for s in TaskStatus if found[s]} for role, found in sorted(roles.items())
    }


def as_json(job: JobState, now: int) -> dict[str, Any]:
    """A job for programs. Times in milliseconds since the epoch, durations in seconds."""
    # Without changes no branch is written.
    published = job.published if job.published is not None and job.published.commits else None
    return {
        "job_id": job.job_id,
        "status": job.status,
        "ended": job.ended,
        "reason": job.reason,
        "goal": job.spec.goal if job.spec else "",
        "repository": job.spec.repository if job.spec else "",
        "workspace": job.spec.workspace if job.spec else "",
        "directory": job.spec.directory if job.spec else "",
        "preflight": preflight_of(job),
        "prepare_runs": job.prepare_runs,
        "start": job.imported.start if job.imported else "",
        "submitted_at": job.submitted_at,
        "updated_at": job.updated_at,
        "elapsed_seconds": elapsed_seconds(job, now),
        "units": unit_counts(job),
        "tasks": task_counts(job),
        "skipped": job.imported.skipped if job.imported else (),
        "conflicts": open_conflicts(job),
        "changed": {role: len(paths) for role, paths in files_changed(job).items()},
        "tests": tests_of(job),
        "overlaps": [
            {"task_id": task_id, **msgspec.structs.asdict(one)}
            for task_id, state in job.tasks.items()
            for one in state.overlaps
        ],
        "troubles": troubles_of(job),
        "warnings": warnings_of(job),
        "answers": [
            {"task_id": task_id, "goal": state.task.goal, "answer": answer}
            for task_id, state in job.tasks.items()
            if (answer := answer_of(state))
        ],
        "plan": job.planned.tasks if job.planned else None,
        "questions": [
            {"task_id": task_id, "question": one.number, "text": one.text}
            for task_id, one in open_questions(job).items()
        ],
        "decisions": open_decisions(job),
        "retry_of": job.spec.retry.job if job.spec else "",
        "budget": job.spec.budget if job.spec else None,
        "spent": spent(job),
        "tally": job.tally,
        "branch": published.branch if published else "",
        "commit": published.job_commit if published else "",
        "base_commit": published.base_commit if published else "",
        "commits": published.commits if published else 0,
        "red_branch": job.published.red_branch if job.published else "",
        "pull_request": pull_request_of(job),
        "commands": [command for _, command in job_commands(job)],
        "left_in_queue": [state.task.task_id for state in left_in_queue(job)],
        "weakened": [
            {"task_id": state.task.task_id, "kind": one.kind, "name": one.name, "reason": one.reason}
            for state in weakening_tasks(job)
            for one in state.weakened
        ],
        "facts": job.facts,
        "paused": job.pause_reason(now),
        "paused_seconds": job.paused_ms / 1000,
    }


def changes(before: JobState | None, after: JobState) -> Iterator[str]:
    """What happened to a job between two looks at it, a line each."""
    if after.imported is not None and (before is None or before.imported is None):
        files = f", {counted(len(after.imported.files), 'file')}" if after.imported.files else ""
        if after.imported.start:
            yield plain(after.imported.start)
        yield f"begins at commit {after.imported.commit[:12]}{files}"
        for skip in after.imported.skipped:
            yield f"skipped {plain(skip.path)}: {plain(skip.reason)}"
    # Votes come before their effect on the author's task.
    for task_id, state in sorted(after.tasks.items(), key=lambda item: not item[1].author):
        old = before.tasks.get(task_id) if before else None
        yield from _preflight_changes(old, state)
        yield from _task_changes(old, state)
        yield from _order_changes(after, old, state)
    yield from _prepare_runs(before, after)
    yield from _delays(before, after)
    yield from _pauses(before, after)
    yield from new_decisions(before, after)
    for reason in after.ledger.assumed:
        if before is None or reason not in before.ledger.assumed:
            yield f"assumed: {_short(reason)}"
    known = open_conflicts(before) if before else {}
    for path, strategy in open_conflicts(after).items():
        if known.get(path) is not strategy:
            yield f"conflict on {plain(path)}: {_RESOLVING[strategy]}"
    for unit_id, unit in after.units.items():
        was = before.units.get(unit_id) if before else None
        if unit.path and unit.stage.ended and (was is None or was.stage is not unit.stage):
            yield f"{plain(unit_id)} {unit.stage}" + (f": {_short(unit.reason)}" if unit.reason else "")
    if after.status is not (before.status if before else JobStatus.RUNNING):
        yield f"job {after.status}" + (f": {_short(after.reason)}" if after.reason else "")


def _preflight_changes(old: TaskState | None, new: TaskState) -> Iterator[str]:
    if not is_preflight(new.task.work):
        return
    if old is None:
        yield "preflight: trying the job's commands before any agent starts"
    if isinstance(new.result, Checked) and (old is None or old.result is None):
        yield f"preflight: {_short(new.result.reason)}"
        if new.result.executed:  # the further lines are warnings, not the output of a failed command
            yield from map(plain, new.result.reason.splitlines()[1:])


def _prepare_runs(before: JobState | None, after: JobState) -> Iterator[str]:
    known = before.prepare_runs[-1].number if before and before.prepare_runs else 0
    for run in (run for run in after.prepare_runs if run.number > known):
        state = after.tasks.get(run.task_id)
        what = f"{state.task.role} {plain(label_of(state))}".rstrip() if state else "gate"
        yield f"{what}: prepare runs: {_short(run.reason)}"


def _order_changes(job: JobState, old: TaskState | None, new: TaskState) -> Iterator[str]:
    if isinstance(new.result, Planned) and (old is None or old.result is None):
        yield from (f"planned {spec_line(task)}" for task in new.result.tasks)
    elif old is None and new.waits_for_needs:
        yield _needs_line(job, new)
    elif old is not None and old.is_blocked and not new.is_blocked and new.status.is_open:
        yield f"{new.task.role} {plain(label_of(new))}: its needs are met"


def _needs_line(job: JobState, state: TaskState) -> str:
    return f"{state.task.role} {plain(label_of(state))}: {_short(awaited_by(job, state))}"


def spec_line(task: TaskSpec, job_goal: str = "") -> str:
    """Describe a task of a job file or a plan in one line."""
    name = f"[{task.id}] " if task.id else ""
    needs = f", needs {', '.join(task.needs)}" if task.needs else ""
    return plain(f"{name}{task.path or _short(task.goal or job_goal)}: {task.role}{needs}")


def _task_changes(old: TaskState | None, new: TaskState) -> Iterator[str]:
    is_quiet = new.task.role in (GIT_ROLE, MERGE_ROLE) or is_preflight(new.task.work)
    if is_quiet and new.status is TaskStatus.DONE:
        return
    what = f"{new.task.role} {plain(label_of(new))}".rstrip()
    if new.question is not None and (old is None or old.question != new.question):
        yield f"{what} asks: " + "\n".join(question_lines(new))
    elif step := review_progress(old, new):
        yield f"{what}: {_short(step)}"
    elif old is not None and new.task.round > old.task.round and new.acceptance is None:
        yield f"{what}: round {new.task.round}" + (f": {_short(new.reason)}" if new.reason else "")
    elif (old is None or old.status is not new.status) and not new.status.is_open:
        said = new.reason or answer_of(new)
        yield f"{what}: {new.status}" + (f": {_short(said)}" if said else "")


def question_lines(state: TaskState) -> Iterator[str]:
    """Yield the open question of a task, and the command that answers it."""
    if state.question is not None:
        yield plain(state.question.text)
        yield f'Answer it: convoy answer {state.task.task_id[:SHORT_ID]} "…"'


def _delays(before: JobState | None, after: JobState) -> Iterator[str]:
    """Tasks that are delayed since the look before, a line for each role and cause."""
    found: dict[tuple[str, str], list[TaskState]] = {}
    for task_id, state in after.tasks.items():
        old = before.tasks.get(task_id) if before else None
        is_delayed = state.status.is_open and any(one.round == state.task.round for one in state.troubles)
        if is_delayed and (old is None or old.troubles != state.troubles):
            found.setdefault((state.task.role, cause_of(trouble_of(state))), []).append(state)
    for (role, _), states in found.items():
        others = f" and {len(states) - 1} more" if len(states) > 1 else ""
        what = f"{role} {plain(subject_of(states[0].task))}".rstrip()
        yield f"{what}{others}: delayed: {_short(trouble_of(states[0]))}"


def _pauses(before: JobState | None, after: JobState) -> Iterator[str]:
    """Pauses that have begun since the look before, or that have ended if they were the whole fleet's."""
    reason = after.pause_reason(after.updated_at)
    if reason and (before is None or before.pause_reason(after.updated_at) != reason):
        yield f"paused: {plain(reason)}"
    if before is not None and before.pause == after.pause and after.paused_ms > before.paused_ms:
        length = duration((after.paused_ms - before.paused_ms) / 1000)
        yield f"the fleet was interrupted; all deadlines are {length} later"


def standstill(look: "Look | None", running: Collection[str]) -> str:
    """Return what keeps a job from going on. `running` are the roles that have a worker."""
    if look is None:
        return "See `convoy doctor`"
    job = look.job
    waiting = [state for state in job.tasks.values() if state.status.is_open and not state.is_blocked]
    tasks = [
        task_for_worker(one)
        for one in waiting
        if not one.waits_for_person and one.status is not TaskStatus.HELD
    ]
    runners = {RUNNER_ROLE for state in waiting if state.status is TaskStatus.QUEUED}
    if absent := sorted({*runners, *(task.role for task in tasks)} - set(running)):
        return f"Is a worker of each role running? None is seen of {', '.join(absent)}. See `convoy doctor`"
    agents = [(one.waiting, _activity_line(job.tasks[task], one)) for task, one in look.activities.items()]
    causes = [
        *(line for is_waiting, line in agents if is_waiting),
        *(f"The gate is {line}" for line in running_checks(job, look.gate)),
        *(_short(str(one)) for one in troubles_of(job) if one.status.is_open),
        *(line for _, line in agents),
        *(f"Waiting for {_work_of(task)}. See `convoy tasks`" for task in tasks),
        *(f'An agent waits for: convoy answer {one[:SHORT_ID]} "…"' for one in open_questions(job)),
        *(
            f"A {'new version' if one.rejection else 'split vote'} waits for you. "
            f"See `convoy task show {one.task_id[:SHORT_ID]}`"
            for one in open_decisions(job)
        ),
        *("A conflict waits for a person. See `convoy conflicts list`" for _ in waiting),
    ]
    return next(iter(causes), "No task is open. See `convoy doctor`")


def _work_of(task: Task) -> str:
    """Name what runs for a task while no agent reports any activity."""
    match task.work:
        case CheckWork(prepare=prepare, command=command, is_preflight=is_preflight):
            commands = ", then ".join(f"`{_short(one)}`" for one in (prepare, command) if one)
            return f"the {'preflight' if is_preflight else 'check'}: {commands}"
        case EditWork() if not task.path:
            return f"`prepare`, the check or a free agent of role {task.role}"
    return f"role {task.role}"


def _short(text: str) -> str:
    line = plain(text).strip().partition("\n")[0]
    return line if len(line) <= 160 else line[:157] + "…"


def status_line(job: JobState, now: int) -> str:
    """Describe the state of a job in one line."""
    ended = sum(unit.stage.ended for unit in job.units.values())
    conflicts = f", {counted(count, 'conflict')} open" if (count := len(open_conflicts(job))) else ""
    paid = f", {line}" if (line := budget_line(job)) else ""
    return (
        f"{job.status} {duration(elapsed_seconds(job, now))}: {ended}/{len(job.units)} units, "
        f"{counted(job.tally.changes, 'change')}{conflicts}{paid}"
    )


@dataclass(frozen=True, slots=True)
class Look:
    """A job at one moment, and what its coding agents do."""

    job: JobState
    activities: Mapping[str, Activity]
    """By task."""
    gate: GateState | None = None


def gate_events(before: Look | None, look: Look) -> Iterator[str]:
    """What has happened at the gate between two looks, and how the branch has grown, a line each."""
    yield from gate_changes(look.job, before.gate if before else None, look.gate)
    old, new = before.job.published if before else None, look.job.published
    held = old.commits if old else look.job.since  # what earlier jobs have published is no news
    if new is not None and not look.job.ended and new.commits > held:
        yield f"published {plain(new.branch)}: {counted(new.commits, 'commit')}"


def edits(before: Look | None, look: Look) -> Iterator[str]:
    """What coding agents have edited or begun to wait for between two looks, a line each."""
    for task_id, activity in look.activities.items():
        known = before.activities.get(task_id) if before else None
        has_edited = activity.files and (known is None or known.files != activity.files)
        waits = activity.waiting and (known is None or cause_of(known.waiting) != cause_of(activity.waiting))
        if has_edited or waits:
            yield _activity_line(look.job.tasks[task_id], activity)


def _activity_line(state: TaskState, activity: Activity) -> str:
    """What a coding agent does, in one line."""
    files = f"{len(activity.files)} file{'s' * (len(activity.files) != 1)} edited"
    if state.author:  # the checkout has the author's edits from the start
        files = f"{counted(len(activity.files), 'file')} in the change"
    tokens = f", {activity.tokens:,} tokens" if activity.tokens else ""
    spent = f", ${activity.cost_usd:.2f}" if activity.cost_usd else tokens
    step = f": {_short(activity.step)}" if activity.step else ""
    if activity.waiting:
        step = f": waiting: {_short(activity.waiting)}"
    return f"{state.task.role} {plain(label_of(state))}: {files}{spent}{step}"


def progress(look: Look, now: int, events: tuple[str, ...]) -> Table:
    """A job while it runs, for a terminal: units by stage, tasks by role, conflicts, last events."""
    job = look.job
    grid = Table.grid(padding=(0, 2))
    ended = sum(unit.stage.ended for unit in job.units.values())
    total = len(job.units)
    grid.add_row("job", Text(f"{job.job_id}  {status_line(job, now)}", STATUS_STYLE.get(job.status, "red")))
    grid.add_row("units", ProgressBar(total=max(total, 1), completed=ended, width=40))
    grid.add_row("", Text("  ".join(f"{stage} {count}" for stage, count in unit_counts(job).items())))
    for role, found in task_counts(job).items():
        grid.add_row(role, Text("  ".join(f"{status} {count}" for status, count in found.items())))
    if reason := job.pause_reason(now):
        grid.add_row("paused", Text(plain(reason), "yellow"))
    for task_id, activity in list(look.activities.items())[:ACTIVITIES_SHOWN]:
        grid.add_row("", Text(_activity_line(job.tasks[task_id], activity)))
    for state in [one for one in job.tasks.values() if one.waits_for_needs][:BLOCKED_SHOWN]:
        grid.add_row("", Text(_needs_line(job, state)))
    for i, line in enumerate(gate_lines(job, look.gate, now)):
        grid.add_row("" if i else "gate", Text(line))
    for trouble in [one for one in troubles_of(job) if one.status.is_open][:TROUBLES_SHOWN]:
        grid.add_row("", Text(_short(str(trouble)), "yellow"))
    for path, strategy in list(open_conflicts(job).items())[:CONFLICTS_SHOWN]:
        grid.add_row("conflict", Text(f"{plain(path)}: {strategy}", "yellow"))
    for task_id, question in list(open_questions(job).items())[:CONFLICTS_SHOWN]:
        grid.add_row("question", Text(f"{task_id[:SHORT_ID]}: {_short(question.text)}", "yellow"))
    for decision in open_decisions(job)[:1]:
        grid.add_row("decision", Text("\n".join(decision_lines(decision)), "yellow"))
    for line in events:
        grid.add_row("", Text(line, "dim"))
    return grid


_RESOLVING = {
    Strategy.THREE_WAY: "git merges it",
    Strategy.STRUCTURAL: "it is merged by structure",
    Strategy.SEMANTIC: "the merger merges it",
    Strategy.REWORK: "its author does it again",
    Strategy.HUMAN: "it waits for a person, see `convoy conflicts list`",
    Strategy.LAST_WRITER_WINS: "the later edit is taken",
    Strategy.FIRST_WRITER_WINS: "the earlier edit is taken",
}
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
    job: JobState, now: int, directory: str = "", gate: GateState | None = None
) -> Iterator[tuple[str, str]]:
    """A job at its end: names and values, in order. What is on the branch, and why the rest is not.

    `directory` is where the user is: git's commands need no path in the repository itself.
    """
    yield "job", job.job_id
    yield "status", str(job.status)
    yield "reason", plain(job.reason)
    yield from _commands(job)
    if job.spec is not None and job.spec.plan_only and job.planned is not None:
        yield "plan", f"stored; `convoy plan --job {job.job_id[:SHORT_ID]}` writes a copy"
    else:
        yield from _results(job)
    for state in weakening_tasks(job):
        yield "weakened", plain(f"by {subject_of(state.task)}")
        yield from (("", plain(line)) for line in describe_findings(state.weakened))
    yield from gate_summary(job, gate)
    for state in job.tasks.values():
        if answer := answer_of(state):
            yield "answer", f"{plain(subject_of(state.task))}: {plain(answer)}"
        yield from zip(("question", ""), question_lines(state), strict=False)
    yield from (("warning", plain(warning)) for warning in warnings_of(job))
    troubles = troubles_of(job)
    for trouble in [one for one in troubles if one.reason not in job.reason][:TROUBLES_SHOWN]:
        yield "trouble", _short(str(trouble))
    if troubles:
        yield "tasks", f"`convoy tasks {job.job_id[:SHORT_ID]}` lists what is not done, and why"
    yield from job_commands(job)
    if job.imported and job.imported.skipped:
        first, files = job.imported.skipped[0], counted(len(job.imported.skipped), "file")
        yield "skipped", f"{files}, such as {plain(first.path)}: {plain(first.reason)}"
    yield "elapsed", duration(elapsed_seconds(job, now))
    if line := budget_line(job):
        yield "spent", f"{line}, in {counted(job.ledger.calls, 'call')}"
    for reason, nano_usd in job.ledger.assumed.items():
        yield "assumed", f"{dollars(nano_usd / NANO)}: {plain(reason)}"
    yield from _whereabouts(job, directory)


def _whereabouts(job: JobState, directory: str) -> Iterator[tuple[str, str]]:
    if job.published is not None and job.published.commits and job.spec is not None:
        yield "branch", f"{job.published.branch}, {counted(job.published.commits, 'commit')}"
        base, branch = job.published.base_commit[:12], job.published.branch
        for i, command in enumerate(_git_commands(job.spec.repository, base, branch, directory)):
            yield "" if i else "look", command
    if (link := pull_request_of(job)) is not None and (described := describe_link(link)):
        yield "pr", plain(described)


def _git_commands(repository: str, base: str, branch: str, directory: str) -> Iterator[str]:
    """What shows the commits of a branch. That of a remote repository has to be fetched first."""
    git, tip, where = "git", shlex.quote(branch), locate(repository)
    if isinstance(where, Remote):
        yield f"git fetch {shlex.quote(where.url)} {tip}"
        tip = "FETCH_HEAD"
    elif str(where.path) != directory:
        git = f"git -C {shlex.quote(str(where.path))}"
    yield f"{git} log --stat {base}..{tip}"
    yield f"{git} diff {base}..{tip}"


def _commands(job: JobState) -> Iterator[tuple[str, str]]:
    """Yield what the preflight has found, and how to look into a failed command."""
    found, has_failed = preflight_of(job), job.status in (JobStatus.FAILED, JobStatus.PARTIAL)
    for last in job.prepare_runs[-1:]:
        yield "prepare", f"{counted(last.number, 'run')}; last reason: {_short(last.reason)}"
    if found is not None and not found.executed:
        yield "preflight", "`convoy shell` opens the same sandbox; --no-preflight starts the agents anyway"
    elif found is not None and not found.passed:
        yield "preflight", plain(found.reason)
        if has_failed and found.remedy:
            yield "", plain(found.remedy)
    if has_failed and job.imported and job.spec and (job.spec.prepare or job.spec.check):
        yield "output", f"`convoy output {job.job_id[:SHORT_ID]}` prints all output of prepare and the check"


def _overlaps(job: JobState) -> Iterator[tuple[str, str]]:
    """Yield the work of others that agents have undone on purpose, and that was kept from being undone."""
    for name, is_undone, what in (
        ("undone", True, "removed or rewrote the work of others, after a notice, in"),
        ("restored", False, "had written over the work of others, which was merged back into"),
    ):
        found = overlaps_of(job, is_undone=is_undone)
        for state, overlap in found[:TROUBLES_SHOWN]:
            yield name, plain(f"'{subject_of(state.task)}' {what} {describe_overlap(overlap)}")
        if (more := len(found) - TROUBLES_SHOWN) > 0:
            yield "", f"and {more} more: convoy watch {job.job_id[:SHORT_ID]} -o json"


def _results(job: JobState) -> Iterator[tuple[str, str]]:
    """What was changed, merged, reviewed and tested."""
    changed = files_changed(job)
    roles = ", ".join(f"{role} {len(paths)}" for role, paths in changed.items())
    total = len(set().union(*changed.values()))
    yield "changed", f"{total} file{'s' * (total != 1)}" + (f": {roles}" if roles else "")
    if resolved := job.tally.resolved:
        merged = sorted(resolved.items(), key=lambda one: -one[1])
        ways = ", ".join(f"{count} {_MERGED[Strategy(name)]}" for name, count in merged)
        total = sum(resolved.values())
        yield "merged", f"{total} edit{'s' * (total != 1)} of files that others edited at once: {ways}"
    yield from _overlaps(job)
    if job.tally.rules:
        yield "rules", plain(", ".join(job.tally.rules))
    if unresolved := job.tally.unresolved:
        tries = sorted(unresolved.items(), key=lambda one: -one[1])
        yield "conflicts", f"{job.tally.conflicts}; failed tries: " + ", ".join(f"{n} {c}" for n, c in tries)
    if job.spec is not None and job.spec.accept.reviewers:
        yield "reviews", review_summary(job)
    elif job.spec is not None and job.spec.pipeline.review:
        approved, asked = files_approved(job)
        yield "reviews", f"{approved} of {asked} changed files approved"
    if (tests := tests_of(job)).asked:
        yield "tests", plain(str(tests))
