"""Finds the settings by which Claude Code or Codex would refuse something, and which a sandbox can't apply.

A personal hook is never copied: it may hold a secret, and with other paths and programs around it, it would
let everything pass without an error. Rules on paths and hosts need the program's own sandbox, which can't
start.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

import jmespath

GUARDING_EVENTS = (
    "PreToolUse",
    "PermissionRequest",
    "UserPromptSubmit",
    "UserPromptExpansion",
    "PreSkillShellCommand",
)
"""The events whose hooks can stop a tool or a prompt. Codex has the first three, too."""
_DENIED_READS = """[
    sandbox.filesystem.denyRead, sandbox.filesystem.ask[?access != 'write'].not_null(path, @),
    sandbox.credentials.files[].path, permissions.filesystem.deny_read
][]"""
_DENIED_WRITES = "[sandbox.filesystem.denyWrite, sandbox.filesystem.ask[?access == 'write'].path][]"
_LIMITED_HOSTS = """sandbox.network.deniedDomains || sandbox.network.strictAllowlist
    || sandbox.network.allowedDomains || (permissions.*.network | [].domains)"""
_DENY_RULE = re.compile(r"(?P<tool>Read|Edit)\((?P<path>[^!].*)\)")
IN_HOME = re.compile(r"~/|\$\{?HOME\b|(?<![\w.}\"])/(?:home|Users)/")


def guarding_hooks(settings: Mapping[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield `(event, matcher, hook)` for each hook in an agent's settings that can block a tool or a prompt.

    Hooks with `async` run in the background and can block nothing, so they are left out.
    """
    for event in GUARDING_EVENTS:
        for matcher, hooks in jmespath.search(f"hooks.{event}[].[matcher, hooks[]]", settings) or ():
            for hook in hooks or ():
                if isinstance(hook, dict) and not hook.get("async"):
                    yield event, str(matcher or ""), hook


def needs_home(hook: Mapping[str, Any]) -> bool:
    """Return whether a hook names a file of the user's home, which a sandbox lacks."""
    return bool(IN_HOME.search(f"{hook.get('command')} {hook.get('args')}"))


def enables_sandbox(settings: Mapping[str, Any]) -> bool:
    """Return whether Claude Code runs commands in its own sandbox.

    That sandbox applies the deny rules of all settings files to every command. Without it, a rule such as
    `Read(secret.txt)` stops `cat secret.txt`, but not `grep -r KEY .`.
    """
    return bool(jmespath.search("sandbox.enabled", settings))


def denied_reads(settings: Mapping[str, Any], *, in_own_sandbox: bool) -> list[str]:
    """Return the paths that an agent's settings forbid all commands to read.

    Paths like `~/.ssh` are left out, since no sandbox shows them. Rules like `Read(secret.txt)` count only
    with `in_own_sandbox`: see `enables_sandbox`.
    """
    paths = list(map(str, jmespath.search(_DENIED_READS, settings)))
    paths += _paths_in_profiles(settings, "deny", "none")
    if in_own_sandbox:
        paths += _paths_in_deny_rules(settings, "Read")
    return [path for path in paths if not path.startswith("~/.")]


def denied_writes(settings: Mapping[str, Any], *, in_own_sandbox: bool) -> list[str]:
    """Return the paths that an agent's settings forbid all commands to write.

    `.` is left out, as are Codex's names for whole kinds of folders, which begin with a colon. Rules like
    `Edit(secret.txt)` count only with `in_own_sandbox`: see `enables_sandbox`.
    """
    paths = [*map(str, jmespath.search(_DENIED_WRITES, settings)), *_paths_in_profiles(settings, "read")]
    if in_own_sandbox:
        paths += _paths_in_deny_rules(settings, "Edit")
    return [path for path in paths if path != "." and not path.startswith(":")]


def hidden_variables(settings: Mapping[str, Any]) -> list[object]:
    return jmespath.search("sandbox.credentials.envVars[].name", settings) or []


def limits_hosts(settings: Mapping[str, Any]) -> bool:
    return bool(jmespath.search(_LIMITED_HOSTS, settings))


def _paths_in_deny_rules(settings: Mapping[str, Any], tool: str) -> Iterator[str]:
    """Yield the paths as a sandbox's rules spell them. In a deny rule, `/keys` is a relative path."""
    for rule in jmespath.search("permissions.deny[]", settings) or ():
        if (found := _DENY_RULE.fullmatch(str(rule))) and found["tool"] == tool:
            yield found["path"].removeprefix("/")


def _paths_in_profiles(settings: Mapping[str, Any], *accesses: str) -> Iterator[str]:
    for rules in jmespath.search("permissions.*.filesystem", settings) or ():  # Codex's profiles
        yield from _paths_with(rules, accesses)


def _paths_with(rules: object, accesses: tuple[str, ...]) -> Iterator[str]:
    for path, access in rules.items() if isinstance(rules, dict) else ():
        if access in accesses:
            yield path
        else:
            yield from _paths_with(access, accesses)
