"""The fingerprint of a local fleet: a hash of everything that its workers read once, when they start.

A command sends the fingerprint of its own shell. If the fleet's differs, an idle fleet restarts its workers.
Otherwise, the command names the differences in a warning.
"""

import os
import re
import secrets
import site
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, astuple, replace
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.fleet.accounts import account_named, default_account
from codeconvoy.orchestrator.fleet.build import source_files
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.providers.servers import Account
from codeconvoy.workers.roles.registry import load_roles
lazy from codeconvoy.workers.roles.toolchains import toolchains_of

VERSION = "version of codeconvoy"
ROLES = "role definitions"
TOOLS = "toolchains and shared files"
SIZE = "concurrency"
TOKENS = "expiring tokens"
DIRECTORY = "working directory"
_DEFINITION = "definition of role "
_ACCOUNT = "key or server of role "
_ROLE_PREFIXES = (_DEFINITION, _ACCOUNT)
_IGNORED_VARIABLE = re.compile(
    r"_|(OLD)?PWD|SHELL|SHLVL|COLUMNS|LINES|WINDOW(ID)?|STY|GPG_TTY|SSH_(TTY|CLIENT|CONNECTION)|XDG_SESSION_ID"
    r"|(TERM|TMUX|ITERM|KITTY|KONSOLE|WEZTERM|ALACRITTY|GNOME_TERMINAL|VSCODE|WT|ZELLIJ)(_\w+)?"
    r"|PS[0-4]|R?PROMPT|PROMPT_(COMMAND|DIRTRIM)"
    r"|CONVOY_(PARALLEL|DATA|NOTIFY|OWNER|LINGER_SECONDS|BOARD_TOKEN)|CLAUDE_CODE_EFFORT_LEVEL"
)
"""Variables that differ between two terminals of one user, or that only commands read."""
_SERVICE_SETTINGS = {"kafka", "kafka_options", "redis", "prefix", "partitions", "schema_registry"}

Fingerprint = Mapping[str, str]
"""A hash for each part, by the name that users are shown."""


def fleet_identity(settings: Settings) -> str:
    """Hash the code and the settings that only a new fleet can change, with a new broker and Redis."""
    return _hash(_version(), settings.model_dump(include=_SERVICE_SETTINGS), settings.cache.absolute())


def take_fingerprint(settings: Settings) -> Fingerprint:
    """Return the fingerprint of the workers that this process would start.

    Raises:
        BadInput: the roles can't be loaded.
    """
    roles = roles_of(settings)
    tools = toolchains_of(settings.sandbox)
    definitions = load_roles(settings.roles)
    parts: dict[str, object] = {
        VERSION: _version(),
        ROLES: definitions,
        TOOLS: (tools.fingerprint(), asdict(tools)),
        SIZE: [role.concurrency for role in roles.values()],
        DIRECTORY: Path.cwd(),
    }
    parts |= {name: value for name, value in os.environ.items() if not _IGNORED_VARIABLE.fullmatch(name)}
    for name, role in roles.items():
        parts[_DEFINITION + name] = replace(definitions[name], concurrency=1)
        accounts = list(_accounts(role, settings))
        if any(account != Account(account.name) for account in accounts):
            parts[_ACCOUNT + name] = list(map(astuple, accounts))
        # A worker keeps what it has got from a helper, a cloud's login or a file, and that may have changed.
        if any(account.source or account.tls.certificate for account in accounts):
            parts[TOKENS] = secrets.token_hex()
    # JSON can't hold the name of a variable that is not UTF-8.
    return {name.encode(errors="replace").decode(): _hash(value) for name, value in parts.items()}


def role_parts(roles: Iterable[str]) -> set[str]:
    """Return the names of the fingerprint's parts for these roles: each role's definition, key and server.

    These parts decide which model a role calls, and who pays.
    """
    return {prefix + role for role in roles for prefix in _ROLE_PREFIXES}


def without_other_roles(parts: Iterable[str], roles: Iterable[str]) -> frozenset[str]:
    own = role_parts(roles)
    return frozenset(part for part in parts if part in own or not part.startswith(_ROLE_PREFIXES))


def differences(first: Fingerprint, second: Fingerprint) -> frozenset[str]:
    return frozenset(name for name, _ in first.items() ^ second.items())


def merge_fingerprints(fleet: Fingerprint, shell: Fingerprint, started: Iterable[str]) -> Fingerprint:
    """Return a fleet's new fingerprint, after a command from another `shell` has started some workers.

    The parts for the `started` roles come from that shell, since a role has only one worker. Any other part
    that differs and belongs to no role becomes empty, so that it matches no shell afterwards.
    """
    replaced = role_parts(started)
    return {
        **{part: value for part, value in fleet.items() if part not in replaced},
        **{part: value for part, value in shell.items() if part in replaced},
        **dict.fromkeys(without_other_roles(differences(fleet, shell), ()), ""),
    }


def _accounts(role: Role, settings: Settings) -> Iterator[Account]:
    for _, provider in role.by_provider():
        if account := default_account(provider, settings, os.environ):
            yield account
        if "key" in provider.options:
            yield account_named(provider.options["key"], settings, os.environ)


def _version() -> str:
    """Identify the installed code. Its number would miss a new commit, a plug-in and an edited clone."""
    installed = filter(os.path.isdir, (*site.getsitepackages(), site.getusersitepackages()))
    return _hash(sys.prefix, [os.stat(path).st_mtime_ns for path in (*installed, *source_files())])


def _hash(*values: object) -> str:
    return sha256(ascii(values).encode()).hexdigest()
