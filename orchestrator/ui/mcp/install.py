"""Installs codeconvoy's MCP plugin into Claude Code and Codex, for `convoy mcp --install`.

It runs their own `plugin` commands, which keep the user's other settings. Both agents read one copy of the
plugin's files. That copy starts the server with the path of this Python, since their PATH may lack `convoy`.
"""

import json
import os
import shutil
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

from codeconvoy.orchestrator.fleet.addresses import has_fleet
from codeconvoy.orchestrator.fleet.settings import ENV_PREFIX, Settings, load_settings
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, last_lines
from codeconvoy.workers.coding.programs.configured_accounts import OAUTH_TOKEN, OWN_OAUTH_TOKEN
from codeconvoy.workers.machine.operating_system import container_remedy
from codeconvoy.workers.machine.run_program import run_program

SHIPPED = Path(__file__).with_name("plugin")
PLUGIN = "convoy@codeconvoy"
_SECONDS = 120.0
_AGENTS = {"Claude Code": ("claude", "install"), "Codex": ("codex", "add")}
"""The program of each agent, and its subcommand that installs a plugin."""
_OF_THE_SHELL = frozenset({"_", "PWD", "OLDPWD", "SHLVL"})


def install_plugin() -> Iterator[str]:
    """Install or update the plugin for each agent on the PATH, and yield a line about each.

    Raises:
        Unavailable: neither agent is on the PATH, or one has failed. The other is set up all the same.
    """
    programs = {name: shutil.which(program) for name, (program, _) in _AGENTS.items()}
    if not any(programs.values()):
        remedy = "Install one of them. For another MCP client, add the command `convoy mcp` to its settings"
        raise Unavailable("Claude Code and Codex", "neither `claude` nor `codex` is on the PATH", remedy)
    folder = _write_plugin()
    failures = []
    for name, program in programs.items():
        if program is None:
            yield f"{name}: left out, since `{_AGENTS[name][0]}` is not on the PATH"
        elif failure := _run(program, "marketplace", "add", str(folder)) or _run(
            program, _AGENTS[name][1], PLUGIN
        ):
            failures.append(f"{name}: {failure}")
        else:
            yield f"{name}: new sessions have the plugin {PLUGIN}"
    if programs["Claude Code"] and os.environ.get(OAUTH_TOKEN) and not os.environ.get(OWN_OAUTH_TOKEN):
        yield (
            f"Claude Code hides {OAUTH_TOKEN} from plugins. To let the fleet use your subscription, "
            f'add this to your shell\'s profile: export {OWN_OAUTH_TOKEN}="${OAUTH_TOKEN}"'
        )
    if failures:
        raise Unavailable("plugin", "\n".join(failures), "Correct that or update the agent, and try again")


def _write_plugin() -> Path:
    folder = Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local" / "share", "codeconvoy", "plugin")
    in_container = ["container"] if container_remedy() and not has_fleet(load_settings()) else []
    servers = json.loads((SHIPPED / ".mcp.json").read_bytes())
    server = servers["mcpServers"]["convoy"]
    server["command"] = sys.executable
    server["args"] = ["-P", "-m", "codeconvoy.orchestrator", *in_container, "mcp"]
    server["env_vars"] = sorted({*server["env_vars"], *_variable_names(os.environ)})
    try:
        shutil.copytree(SHIPPED, folder, dirs_exist_ok=True, copy_function=shutil.copyfile)
        (folder / ".mcp.json").write_text(json.dumps(servers, indent=2) + "\n")
    except OSError as error:
        raise Unavailable(
            "plugin", f"it can't be written to {folder}: {error}", "Set XDG_DATA_HOME"
        ) from error
    return folder


def _variable_names(environment: Mapping[str, str]) -> Iterator[str]:
    """Yield the variables that `convoy run` would see here. Codex passes on only those that are named."""
    yield from environment.keys() - _OF_THE_SHELL
    yield from (f"{ENV_PREFIX}{name.upper()}" for name in Settings.model_fields)


def _run(program: str, *arguments: str) -> str:
    """Run a subcommand of `plugin`. Return why it has failed; empty if it has not."""
    try:
        done = run_program([program, "plugin", *arguments], _SECONDS)
    except OSError as error:
        return str(error)
    printed = last_lines(done.printed.strip(), MAX_REASON_CHARS)
    if done.status:
        return f"`plugin {' '.join(arguments)}` has failed: {printed}"
    return ""
