"""Reads the next command of a result from the output of each front end."""

import html
import re
from functools import cache

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.client import AsyncClient
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli.notifications import notifications_of, read_payload
from codeconvoy.orchestrator.ui.cli.watching import watched_json
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.as_json import inbox_json
from tests.support.samples.summaries import named_rows, status_screen


@cache
def _board_macros():
    return Renderer(str, is_read_only=True)._templates.get_template("parts.html").module


def agreed_command(jobs, inbox):
    """Return the command that all front ends give. Those that show one job get the oldest."""
    view = inbox.views[0]
    report = jobs.wait(AsyncClient(jobs.repo)._report(jobs.fleet, view))
    screen = "\n".join(map(str, status_screen(inbox, 0, 200, 50)))
    rows = dict(named_rows(view, 0, inbox=inbox))
    tools = ToolResults(str)
    commands = {
        "status": _last(r"(?m)^(?:next|then) +(.*)", screen),
        "status as JSON": inbox_json(inbox)["next"],
        "watch in a pipe": rows.get("then", rows.get("next", "")),
        "watch as JSON": watched_json(view, inbox)["next_step"].command,
        "board": html.unescape(_last("<code>(.*)</code>", _board_macros().next_step(inbox.next_step))),
        "Python": report.next_step.command,
        "MCP's status": tools.jobs([], [], 0, inbox).get("next_command", ""),
        "MCP's wait": tools.job(report, inbox=inbox).get("next_command", ""),
    }
    for stopped in inbox.views:
        if stopped.job.job_id[:8] == inbox.facts.stopped_job:
            commands |= _commands_for_stopped(jobs, stopped, inbox)
    assert len(set(commands.values())) == 1, f"the front ends disagree: {commands}"
    return commands["status"]


def _commands_for_stopped(jobs, view, inbox):
    """Return the advice of the front ends that only say how to continue stopped work."""
    job = view.job
    short = job.job_id[:8]
    (end,) = notifications_of(job)
    commands = {
        "a job as JSON": watched_json(view, inbox)["commands"][0],
        "notification": jobs.wait(read_payload(jobs.fleet, end, job))["commands"][0],
    }
    for name, wanted in (("diff", None), ("diff JOB", job.job_id)):
        for note in jobs.wait(read_diff(jobs.fleet, wanted, jobs.repo)).notes:
            # `apply` prints the same notes.
            if note.startswith((f"Job {short} has not finished", f"A goal of job {short} was stopped")):
                commands[name] = _last(": (convoy .*)", note)
    # Advice that may be read in another directory names the job.
    return {name: command.replace(f"update {short}", "update") for name, command in commands.items()}


def _last(pattern, text):
    return ["", *re.findall(pattern, text)][-1]
