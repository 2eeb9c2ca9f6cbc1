"""`convoy why`: from a line to the change, task, agent, job and prompt that it comes from."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import AtOption, WorkspaceOption
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout, when
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.ui.cli.terminal.file_events import about
from codeconvoy.orchestrator.ui.cli.terminal.model_calls import call_json, call_lines
from codeconvoy.orchestrator.views.history.conversations import ModelCall, read_calls
from codeconvoy.orchestrator.views.history.history import Causes, causes_of, change_at, locate
from codeconvoy.orchestrator.views.jobs.cost import cost_of
from codeconvoy.orchestrator.views.titles import describe_overlap, first_line, job_title
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.workers.runtime.projection.protocol import Change


def why(
    where: Annotated[str, typer.Argument(metavar="FILE:LINE", help="A line, counted from 1.")],
    workspace: WorkspaceOption = None,
    at: AtOption = None,
    prompt: Annotated[
        bool, typer.Option("--prompt", help="Show prompts and replies, if they are still stored.")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show who wrote a line: agent, task, job, prompt, cost and votes.

    ```sh
    convoy why src/app.py:42
    convoy why src/app.py:42 --prompt | less
    ```
    """
    name, _, number = where.rpartition(":")
    if not name or not number.isdecimal():
        raise BadInput("FILE:LINE", f"{where!a} names no line", "Write src/app.py:42")

    async def work(fleet: Fleet) -> tuple[Causes, Sequence[ModelCall]]:
        place, path = await locate(fleet.workspaces(), workspace, name)
        moment = await change_at(fleet.workspaces(), place, at)
        causes = await causes_of(fleet, reader_of(fleet), place, path, int(number), moment, with_applied=True)
        calls = await read_calls(fleet.prompts(), causes.workspace, causes.change.task_id)
        return causes, [kept for kept in calls if kept.call.round == causes.round]

    explanation, calls = with_fleet(work)
    if output is Output.JSON:
        print_json(why_json(explanation) | {"calls": [call_json(kept, texts=prompt) for kept in calls]})
        return
    for line in (*why_lines(explanation, calls), *(call_lines(calls, texts=True) if prompt else ())):
        stdout().print(plain(line))


def why_lines(causes: Causes, calls: Sequence[ModelCall] = ()) -> list[str]:
    """Return the output of `convoy why`: the line, and a row each for its change, task, job and votes.

    `calls` are the stored model calls of the round that wrote the change. They show whether its prompt is
    still kept.
    """
    change = causes.change
    proposed = causes.proposed
    usage = causes.proposed.usage if causes.proposed else None
    goal = f": {title_of(causes.task.task.goal)}" if causes.task else ""
    rows: list[tuple[str, str]] = [
        ("change", f"{change.number}, {when(change.timestamp)}: {first_line(change.summary)}"),
        ("written by", f"{change.role} ({change.agent_id}), who had seen change {change.snapshot}"),
    ]
    if proposed and isinstance(proposed.result, Worked) and (report := proposed.result.report) and report.did:
        rows.append(("did", first_line(report.did)))
    if change.commit:
        rows.append(("commit", f"{change.commit}, which a person has made"))
    if change.merged_by is not None:
        rows.append(("merged by", change.merged_by))
    if change.rules:
        rows.append(("rules", ", ".join(change.rules)))
    for overlap in causes.overlaps:
        rows.append(("altered" if overlap.is_undone else "restored", describe_overlap(overlap)))
    rows.append(("task", f"{change.task_id}, round {causes.round}{goal}"))
    if causes.job is not None and causes.job.spec is not None:
        rows.append(("job", f"{change.job_id}  {causes.job_status}: {job_title(causes.job)}"))
    if change.stamp is not None and change.stamp.is_green:
        rows.append(("check", "passed with exactly the files after this change"))
    rows += [("weakened", f"{one} ({one.reason or 'no reason'})") for one in change.weakened]
    if proposed is not None and proposed.reads:
        rows.append(("had read", ", ".join(proposed.reads)))
    if usage is not None:
        kept = any(one.prompt and one.call.prompt == usage.prompt_sha256 for one in calls)
        state = "kept, see --prompt" if kept else "not kept any more"
        rows.append(("model", f"{usage.provider} {usage.model}"))
        rows.append(("cost", cost_of(usage)))
        rows.append(("prompt", f"{state} (sha256 {usage.prompt_sha256[:SHORT_ID]}…)"))
    rows += [("review", f"{event.role} {about(event)}") for event in causes.reviews]
    for name, ballots in (("earlier", causes.earlier_votes), ("vote", causes.votes)):
        rows += [(name, " ".join(str(ballot).split())) for ballot in ballots]
    rows += [("test", f"{event.file_path} {about(event)}") for event in causes.tests]
    rows += [("after", _brief(change)) for change in causes.before]
    return [
        f"{causes.path}:{causes.line}: {causes.text}",
        *(f"  {name:<10}  {value}" for name, value in rows),
    ]


def _brief(change: Change) -> str:
    return f"change {change.number}, {change.role}/{change.task_id[:SHORT_ID]}: {change.summary}"


def why_json(causes: Causes) -> dict[str, Any]:
    usage = causes.proposed.usage if causes.proposed else None
    return {
        "path": causes.path,
        "line": causes.line,
        "text": causes.text,
        "change": _change_json(causes.change),
        "goal": causes.task.task.goal if causes.task else "",
        "job_status": causes.job.status if causes.job else None,
        "reads": causes.proposed.reads if causes.proposed else (),
        "overlaps": causes.overlaps,
        "usage": usage,
        "before": [_change_json(change) for change in causes.before],
        "reviews": causes.reviews,
        "votes": causes.votes,
        "earlier_votes": causes.earlier_votes,
        "tests": causes.tests,
    }


def _change_json(change: Change) -> dict[str, Any]:
    names = ("number", "job_id", "task_id", "round", "role", "agent_id", "summary", "timestamp", "snapshot")
    return {name: getattr(change, name) for name in (*names, "commit", "merged_by", "rules")}
