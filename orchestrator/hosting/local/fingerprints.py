"""Hashes of all that the processes of a fleet read once, when they start.

A command sends its own with each lease. So a fleet on demand knows which processes it has to replace.
"""

import os
import secrets
import site
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, astuple, replace
from hashlib import sha256
from pathlib import Path

from codeconvoy import orchestrator, schemas, workers
from codeconvoy.orchestrator.fleet.accounts import account_named, default_account
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.processes.component_kinds import READERS
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.providers.servers import Account

VERSION, PATH, ENVIRONMENT = "version of codeconvoy", "PATH", "environment"
SHARED = "earlier shared files and variables"
ROLE, SIZE, TOKEN = "key or definition of role ", "concurrency of role ", "token of role "
"""The names of these parts end with that of a role."""
_OF_THE_SHELL = frozenset({"_", "PWD", "OLDPWD", "SHLVL", "COLUMNS", "LINES", "CONVOY_PARALLEL"})
_OF_THE_FLEET = {"kafka", "kafka_options", "redis", "prefix", "partitions", "schema_registry"}

Fingerprints = Mapping[str, str]
"""A hash for each part, by the name that users are shown."""


def fleet_fingerprint(settings: Settings) -> str:
    """Return the hash of what can't change while a broker and a Redis run."""
    return _hash(_version(), settings.model_dump(include=_OF_THE_FLEET), settings.cache.absolute())


def process_fingerprints(settings: Settings, components: Sequence[str]) -> Fingerprints:
    """Return the hashes for processes with these components. Those that only fold the logs depend on none.

    Raises:
        BadInput: the roles can't be loaded.
    """
    if set(components) <= set(READERS):
        return {}
    from codeconvoy.workers.roles.sandboxes import toolchains_of  # commands that only read don't load this

    roles, tools = roles_of(settings.model_copy(update={"parallel": 0})), toolchains_of(settings.sandbox)
    variables = sorted(item for item in os.environ.items() if item[0] not in _OF_THE_SHELL)
    given = settings.model_dump(exclude={"parallel", "data"})
    found = {
        VERSION: _version(),
        PATH: _hash(os.environ.get("PATH")),
        SHARED: _hash([astuple(file) for file in tools.shared_files], sorted(tools.variables.items())),
        ENVIRONMENT: _hash(variables, given, Path.cwd(), roles, tools.fingerprint(), asdict(tools)),
    }
    for name in roles.keys() & components:
        accounts = list(_accounts(roles[name], settings))
        found[ROLE + name] = _hash(replace(roles[name], concurrency=1), *map(astuple, accounts))
        found[SIZE + name] = _hash(max(roles[name].concurrency, settings.parallel))
        # A worker keeps what it has got from a helper, a cloud's login or a file, and that may have changed.
        if any(one.source or one.tls.certificate for one in accounts):
            found[TOKEN + name] = secrets.token_hex()
    return found


def fingerprints_of(components: Collection[str], all_parts: Fingerprints) -> Fingerprints:
    """Return the hashes on which a process depends: those of other processes' roles are left out."""
    kinds = (ROLE, SIZE, TOKEN)
    own = {kind + name for kind in kinds for name in components}
    return {part: value for part, value in all_parts.items() if part in own or not part.startswith(kinds)}


def changed_parts(old: Fingerprints, new: Fingerprints) -> set[str]:
    """Return the names of the parts that both have, and that differ."""
    return {name for name in old.keys() & new.keys() if old[name] != new[name]}


def _accounts(role: Role, settings: Settings) -> Iterator[Account]:
    for _, one in role.by_provider():
        if account := default_account(one, settings, os.environ):
            yield account
        if "key" in one.options:
            yield account_named(one.options["key"], settings, os.environ)


def _version() -> str:
    """Identify the installed code. Its number would miss a new commit, a plug-in and an edited clone."""
    folders = [folder for package in (schemas, workers, orchestrator) for folder in package.__path__]
    installed = filter(os.path.isdir, (*site.getsitepackages(), site.getusersitepackages()))
    return _hash(sys.prefix, [os.stat(path).st_mtime_ns for path in (*installed, *_source_files(folders))])


def _source_files(folders: Iterable[str]) -> Iterator[str]:
    for top in folders:
        for folder, below, names in os.walk(top):
            below[:] = sorted(name for name in below if name != "__pycache__")
            yield from (f"{folder}/{name}" for name in sorted(names) if name.endswith((".py", ".toml")))


def _hash(*values: object) -> str:
    return sha256(ascii(values).encode()).hexdigest()
