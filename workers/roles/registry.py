"""Loads the roles of a fleet: those that ship, a TOML file, and Python entry points.

Three sources, the later ones over the earlier: what ships, the entry points of installed packages
(group `codeconvoy.roles`: a Role, or a callable that gives Roles), the user's TOML file:

    [defaults]                     # for roles that name no provider or model of their own
    provider = "anthropic"
    model = "the model's name"

    [roles.generator]              # changes what ships
    model = "another model's name"

    [roles.docstrings]             # a role of one's own
    kind = "edit"
    prompt_file = "docstrings.md"  # beside this file
    options = { max_output_tokens = 8000 }

    [[roles.docstrings.next]]      # asked where the provider before it can't; also in [[defaults.next]]
    provider = "openai"
    model = "the model's name"

The built-in model roles name neither a provider nor a model: the user chooses what to pay for, and model
names change often.
"""

import json
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import cache
from importlib import metadata
from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.roles import CODING_AGENT, NextProvider, Role, RoleKind
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import MAX_ROLES_BYTES, parse_document, read_limited
from codeconvoy.schemas.topics import check_role
from codeconvoy.workers.agents.codemod import roles as codemod
from codeconvoy.workers.agents.model.default_prompts import DEFAULT_PROMPTS
from codeconvoy.workers.presets.presets import presets

ROLES_GROUP = "codeconvoy.roles"
"""The size limit of a roles file or a prompt file."""
MAX_CONCURRENCY = 1_000
MAX_NEXT = 8
"""The most fallback providers of one role."""
TAKEN = frozenset({GIT_ROLE, RUNNER_ROLE, MERGE_ROLE, "orchestrator", "projector", "detector", "human"})
"""Reserved names. A role with one of them would be confused with a service or a person in the logs."""

Options = dict[str, str | bool | int | float | list[str]]


class _NextEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A `[[roles.NAME.next]]` table."""

    provider: str
    model: str = ""
    options: Options = {}


class _RoleEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A `[roles.NAME]` table. An omitted field keeps its value, or takes the default."""

    kind: RoleKind | None = None
    description: str | None = None
    provider: str | None = None
    model: str | None = None
    prompt: str | None = None
    prompt_file: str | None = None
    options: Options = {}
    lens: str | None = None
    concurrency: int | None = None
    next: tuple[_NextEntry, ...] | None = None


class _Defaults(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    provider: str = ""
    model: str = ""
    next: tuple[_NextEntry, ...] = ()


class _RolesFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A roles file whose tables are validated later, one by one, so that an error can name the role."""

    defaults: dict[str, object] = {}
    roles: dict[str, object] = {}


def builtin_roles() -> tuple[Role, ...]:
    models = tuple(
        Role(name=name, kind=kind, description=description, provider="", prompt=DEFAULT_PROMPTS[kind])
        for name, kind, description in (
            ("generator", RoleKind.EDIT, "Edits files towards the goal"),
            ("reviewer", RoleKind.REVIEW, "Votes on a version of a file"),
            ("tester", RoleKind.TEST, "Writes unittest files"),
            ("merger", RoleKind.MERGE, "Reconciles conflicting edits"),
            ("planner", RoleKind.PLAN, "Splits the goal into tasks"),
        )
    )
    rules = (
        *codemod.EDITORS,
        replace(codemod.REVIEWER, name="lint-reviewer"),
        replace(codemod.TESTER, name="api-tester"),
    )
    agents = tuple(
        Role(
            name=name,
            kind=RoleKind.EDIT,
            description=f"{preset.title}, in a checkout of its own",
            provider=CODING_AGENT,
            options={"preset": name},
        )
        for name, preset in presets().items()
    )
    return (*models, *rules, *agents)


def load_roles(toml: Path | None = None) -> Mapping[str, Role]:
    """Return all roles by name, in this order: built-in, from entry points, from the user's file `toml`.

    Raises:
        BadInput: the file, an entry point or one of their fields can't be used.
    """
    roles = {role.name: role for role in builtin_roles()}
    for role in _installed_roles():
        roles[role.name] = role
    if toml is None:
        return roles
    try:
        document = parse_document(_read_file(toml, "roles file"), "toml")
    except ValueError as error:
        raise BadInput(str(toml), f"it can't be read as TOML: {error}", "Correct the file") from error
    file = _table(document, _RolesFile, str(toml))
    entries = {name: _table(entry, _RoleEntry, f"roles.{name}") for name, entry in file.roles.items()}
    for name, entry in entries.items():
        roles[name] = _role(name, entry, roles.get(name), toml.parent)
    defaults = _table(file.defaults, _Defaults, "defaults")
    further = _next(defaults.next, "defaults")
    alone = {name for name, entry in entries.items() if entry.next is not None}
    done = {
        name: _with_defaults(role, defaults, () if name in alone else further) for name, role in roles.items()
    }
    for name, entry in entries.items():
        _check_argv(done[name].provider, entry.options, f"roles.{name}")
    return done


def _table[T: msgspec.Struct](content: object, shape: type[T], field: str) -> T:
    """Return a table of the file, checked; an error names the field inside it."""
    try:
        return decoding.convert(content, shape)
    except msgspec.ValidationError as error:
        reason, _, place = str(error).partition(" - at `$")
        remedy = "Correct the value"
        if place == ".kind`":
            remedy = f"Use one of: {', '.join(RoleKind)}"
        elif "unknown field" in reason:
            known = ", ".join(field.name for field in msgspec.structs.fields(shape))
            remedy = f"The fields here are: {known}"
        raise BadInput(f"{field}{place.rstrip('`')}", reason, remedy) from error


def _check_name(name: str, field: str) -> None:
    check_role(name)
    if name in TAKEN:
        remedy = f"Choose another name than {', '.join(sorted(TAKEN))}"
        raise BadInput(field, f"{name!r} is a reserved name", remedy)


def _role(name: str, entry: _RoleEntry, former: Role | None, directory: Path) -> Role:
    """Build the role of an entry, on top of the earlier role of this name if there is one."""
    field = f"roles.{name}"
    _check_name(name, field)
    if former is None:
        if entry.kind is None:
            kinds = ", ".join(RoleKind)
            raise BadInput(f"{field}.kind", "a new role needs a kind", f"Use one of: {kinds}")
        former = Role(
            name=name,
            kind=entry.kind,
            description=f"A role of kind {entry.kind}",
            provider="",
            prompt=DEFAULT_PROMPTS[entry.kind],
        )
    elif entry.kind not in (None, former.kind):
        remedy = "Leave kind out, or give the role a name of its own"
        raise BadInput(f"{field}.kind", f"{name!r} is of kind {former.kind}", remedy)
    if entry.prompt is not None and entry.prompt_file is not None:
        raise BadInput(f"{field}.prompt_file", "the role also sets prompt", "Leave one of them out")
    prompt = entry.prompt
    if entry.prompt_file is not None:
        prompt = _read_file(directory / entry.prompt_file, f"{field}.prompt_file")
    if entry.concurrency is not None and not 1 <= entry.concurrency <= MAX_CONCURRENCY:
        reason = f"{entry.concurrency} is not between 1 and {MAX_CONCURRENCY}"
        raise BadInput(
            f"{field}.concurrency", reason, "Give the number of tasks that one process runs at once"
        )
    moved = entry.provider is not None and entry.provider != former.provider
    overrides = {
        "description": entry.description,
        "provider": entry.provider,
        # A model and options of the former provider mean nothing to another one.
        "model": "" if moved and entry.model is None else entry.model,
        "prompt": prompt,
        "lens": entry.lens,
        "concurrency": entry.concurrency,
        "next": None if entry.next is None and not moved else _next(entry.next or (), field),
    }
    options = _options(entry.options)
    kept = {} if moved else former.options
    changes = {key: value for key, value in overrides.items() if value is not None}
    return replace(former, options={**kept, **options}, **changes)  # type: ignore[arg-type]


def _next(entries: tuple[_NextEntry, ...], field: str) -> tuple[NextProvider, ...]:
    if len(entries) > MAX_NEXT:
        raise BadInput(f"{field}.next", f"{len(entries)} are more than {MAX_NEXT}", "Name fewer")
    for i, entry in enumerate(entries):
        _check_argv(entry.provider, entry.options, f"{field}.next[{i}]")
    return tuple(NextProvider(e.provider, e.model, _options(e.options)) for e in entries)


def _check_argv(provider: str, options: Options, field: str) -> None:
    """Check that a program's `argv` is a list. That can't be seen once the options are strings.

    A package's provider may have an option of this name that is something else.
    """
    argv = options.get("argv", [])
    if provider != "command" or isinstance(argv, list):
        return
    try:
        words = shlex.split(argv) if isinstance(argv, str) else []
    except ValueError:
        words = []
    example = json.dumps(words or ["my-agent", "--json"], ensure_ascii=False)
    raise BadInput(f"{field}.options.argv", f"{argv!r} is not a list of strings", f"Write argv = {example}")


def _options(options: Options) -> dict[str, str]:
    return {key: _option(value) for key, value in options.items()}


def _option(value: str | bool | int | float | list[str]) -> str:
    """Return an option's value as text; a list as a shell would quote it (for `argv`)."""
    if isinstance(value, list):
        return shlex.join(value)
    if isinstance(value, bool):
        return str(value).lower()
    return str(value)


def _with_defaults(role: Role, defaults: _Defaults, further: tuple[NextProvider, ...]) -> Role:
    """Fill in the default provider and model. A role with the default provider also gets its `next`."""
    if not role.provider:
        role = replace(role, provider=defaults.provider)
    if not role.model and role.provider == defaults.provider:
        role = replace(role, model=defaults.model)
    if not role.next and role.provider == defaults.provider:
        role = replace(role, next=further)
    return role


@cache
def entry_points(*, group: str) -> metadata.EntryPoints:
    """Search the installed packages only once: a command loads the roles for each job and connection."""
    return metadata.entry_points(group=group)


def _installed_roles() -> Iterable[Role]:
    for point in entry_points(group=ROLES_GROUP):
        field = f"entry point {point.name!r} of {ROLES_GROUP}"
        try:
            loaded = point.load()
            declared = loaded() if callable(loaded) and not isinstance(loaded, Role) else loaded
            roles = [declared] if isinstance(declared, Role) else list(declared)
        except Exception as error:
            remedy = "Correct or uninstall the package that declares it"
            raise BadInput(field, f"it fails: {type(error).__name__}: {error}", remedy) from error
        for role in roles:
            if not isinstance(role, Role):
                raise BadInput(field, f"it gives {type(role).__name__}, not Role", "Give Role objects")
            _check_name(role.name, field)
            yield role


def _read_file(path: Path, field: str) -> str:
    try:
        return decoding.decode_text(read_limited(path, MAX_ROLES_BYTES), str(path))
    except (OSError, ValueError) as error:
        raise BadInput(field, f"{path} can't be read: {error}", "Correct it, or name another file") from error
