"""Tests whether the blocking hooks in a project's .claude/settings.json can run in a sandbox.

A hook that crashes there would block all of Claude Code's tool calls.
"""

import json
import re
import shlex
from collections.abc import AsyncIterator

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.programs.guards import guarding_hooks
from codeconvoy.workers.ecosystems.failures import Fault, find_symptom
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_SETTINGS = ".claude/settings.json"
_SECONDS = 20.0  # a hook that runs for so long has started
_NOT_FOUND = re.compile(r"(?m)^.*\d: \S+: (?:command )?not found$")
"""Matches a shell's error. A script that lacks `jq` usually goes on, and exits with 0."""
_CRASHES = {*range(1, 128)} - {2}
"""With 0 and 2, a hook allows and refuses a call. Higher statuses include the end of the trial's time."""
_CALL: dict[str, object] = {
    **dict.fromkeys(("session_id", "tool_use_id", "prompt"), "trial"),
    **{"cwd": "/checkout", "transcript_path": "/dev/null", "permission_mode": "bypassPermissions"},
    "tool_input": {"command": "true", "file_path": "/checkout/README.md"}
    | dict.fromkeys(("description", "content", "old_string", "new_string"), ""),
}


async def find_broken_guards(
    commands: SnapshotCommands, tree: SnapshotTree
) -> AsyncIterator[tuple[str, str]]:
    """Run each guard on a harmless call, in a checkout of its own. Yield each that fails, and why."""
    try:
        settings = tree.project_files.inside(commands.setup.directory).table(_SETTINGS)
    except BadInput:  # Claude Code applies nothing of such a file
        return
    for event, matcher, hook in guarding_hooks(settings):
        command = hook.get("command", "true")
        if "args" in hook:  # Claude Code starts it without a shell, and fills in that variable
            command = shlex.join([command, *hook["args"]]).replace("${CLAUDE_PROJECT_DIR}", "'\"$PWD\"'")
        tool = _matched_tool(matcher)
        call = json.dumps(_CALL | {"hook_event_name": event, "tool_name": tool or "Bash"})
        line = f'echo {shlex.quote(call)} | CLAUDE_PROJECT_DIR="$PWD" /bin/sh -c {shlex.quote(command)}'
        outcome = await commands.run(line, tree, _SECONDS)
        error = _NOT_FOUND.search(outcome.output)
        # A hook may also fail because it expects another call. Then only a failure to start counts.
        is_typical = tool and event == "PreToolUse" and not hook.keys() & {"if", "onFailure"}
        has_crashed = is_typical and outcome.exit_code in _CRASHES
        if error or has_crashed or outcome.may_lack_tool or find_symptom(Fault.CANNOT_START, outcome.output):
            yield f"the {event} hook in {_SETTINGS}", error[0] if error else outcome.cause


def _matched_tool(matcher: str) -> str | None:
    """Return a tool to which `_CALL` fits, and for which a hook with this matcher runs."""
    names = re.split(r"[|,]\s*", matcher)
    return next((tool for tool in ("Bash", "Read", "Edit", "Write") if {tool, "", "*"} & {*names}), None)
