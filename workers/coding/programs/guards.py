"""Finds the settings by which Claude Code or Codex would refuse something, and which a sandbox can't apply.

A personal hook is never copied: it may hold a secret, and with other paths and programs around it, it would
let everything pass without an error. Rules against reading need the program's own sandbox, which can't start.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

import jmespath

GUARDING_EVENTS = ("PreToolUse", "PermissionRequest", "UserPromptSubmit")
"""The events whose hooks can stop a tool or a prompt. Both programs use these names."""
_DENIED_READS = "[sandbox.filesystem.denyRead, permissions.filesystem.deny_read][]"
IN_HOME = re.compile(r"~/|\$\{?HOME\b|(?<![\w.}\"])/(?:home|Users)/")


def guarding_hooks(settings: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each hook that can refuse something, with its event. One in the background can't."""
    for event in GUARDING_EVENTS:
        for hook in jmespath.search(f"hooks.{event}[].hooks[]", settings) or ():
            if isinstance(hook, dict) and not hook.get("async"):
                yield event, hook


def needs_home(hook: Mapping[str, Any]) -> bool:
    """Return whether a hook names a file of the user's home, which a sandbox lacks."""
    return bool(IN_HOME.search(f"{hook.get('command')} {hook.get('args')}"))


def denied_reads(settings: Mapping[str, Any]) -> list[str]:
    """Return the paths that no command may read, apart from those like `~/.ssh`, which no sandbox shows."""
    paths = list(map(str, jmespath.search(_DENIED_READS, settings)))
    for rules in jmespath.search("permissions.*.filesystem", settings) or ():  # Codex's profiles
        paths += _denied_in(rules)
    return [path for path in paths if not path.startswith("~/.")]


def _denied_in(rules: object) -> Iterator[str]:
    for path, access in rules.items() if isinstance(rules, dict) else ():
        if access in ("deny", "none"):
            yield path
        else:
            yield from _denied_in(access)
