"""Reads the next command of a result from the output of each front end."""

import html
import re
from functools import cache

from codeconvoy.orchestrator.client import AsyncClient
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines
from codeconvoy.orchestrator.ui.cli.terminal.summary import summary
from codeconvoy.orchestrator.ui.cli.watching import watched_json
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.results.inbox import inbox_json


@cache
def _board_macros():
    return Renderer(str, is_read_only=True)._templates.get_template("parts.html").module


def agreed_command(jobs, inbox):
    """Return the command that all front ends give. Those that show one job get the oldest."""
    view = inbox.views[0]
    report = jobs.wait(AsyncClient(jobs.repo)._report(jobs.fleet, view))
    screen = "\n".join(map(str, inbox_lines(inbox, 0, 200, 50, can_review=False)))
    rows = dict(summary(view, 0, inbox=inbox))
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
    assert len(set(commands.values())) == 1, f"the front ends disagree: {commands}"
    return commands["status"]


def _last(pattern, text):
    return ["", *re.findall(pattern, text)][-1]
