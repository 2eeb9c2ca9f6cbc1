"""Reads and writes convoy.toml, the defaults of `convoy run GOAL…`.

The file comes with a repository, so it is not trusted: it holds only what any job may ask for.
"""

import json
import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec, did_you_mean
from codeconvoy.schemas.job_settings import SETTINGS_FILE
from codeconvoy.schemas.job_spec import MAX_PARALLEL, MAX_ROUNDS
from codeconvoy.schemas.options.table import FILE_KEYS, OPTIONS, option_of
from codeconvoy.schemas.parts.named_checks import ProjectCheck, check_commands, validate_named_checks
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import MAX_PROJECT_BYTES, check_size, parse_document, read_limited
from codeconvoy.schemas.text.globs import compile_globs, from_top
from codeconvoy.workers.ecosystems.project import report_from
from codeconvoy.workers.sandbox.services.ready_made import service_problems

FILE_NAME = SETTINGS_FILE
_REMEDY = "Correct it, or replace it: convoy init --force"

type Comments = Mapping[str, Sequence[str]]
"""The lines of comments, by the dotted key of their setting."""


class JobDefaults(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings in a convoy.toml, with the types that the file allows.

    All else about each setting is declared in the table of options.
    """

    agent: str | tuple[str, ...] = ()
    model: str = ""
    effort: str = ""
    prepare: str = ""
    check: ProjectCheck = ""
    check_report: str = ""
    recheck: str = ""
    budget: Annotated[float, msgspec.Meta(ge=0, le=2**31 - 1)] | None = None
    parallel: Annotated[int, msgspec.Meta(ge=0, le=MAX_PARALLEL)] = 0
    max_time: str | None = None
    max_round_time: str | None = None
    max_rounds: Annotated[int, msgspec.Meta(ge=1, le=MAX_ROUNDS)] | None = None
    protect: tuple[str, ...] = ()
    prepare_inputs: tuple[str, ...] = ()
    fresh_check: bool = True
    hooks: str = ""
    start: str = ""
    services: dict[str, ServiceSpec] = {}

    @property
    def agents(self) -> tuple[str, ...]:
        if isinstance(self.agent, str):
            return (self.agent,)
        return tuple(self.agent)

    def overridden(self, **options: object) -> JobDefaults:
        """Return the defaults with the options of a command line. An absent option is None."""
        overrides = {name: value for name, value in options.items() if value is not None}
        chosen = msgspec.structs.replace(self, **overrides)
        if self.agents and chosen.agents != self.agents:  # another agent does not know this one's model
            overrides.setdefault("model", "")
        if overrides.get("prepare", self.prepare) != self.prepare:  # another command may read other files
            overrides.setdefault("prepare_inputs", ())
        if overrides.get("check", self.check) != self.check:  # another check does not write this one's report
            overrides.setdefault("check_report", "")
        if overrides.get("check_report", self.check_report) != self.check_report:
            overrides.setdefault("recheck", "")
        return msgspec.structs.replace(self, **overrides)

    def moved(self, folder: Path, start: Path) -> JobDefaults:
        """Adapt the settings of the convoy.toml in `folder` to a job that starts in another folder, `start`.

        Each command gets `cd FOLDER && ` put before it, and relative paths are adjusted.
        """
        if folder == start:
            return self
        way = os.path.relpath(folder, start)

        def moved(**lines: str) -> dict[str, str]:
            return {name: f"cd {shlex.quote(way)} && {line}" for name, line in lines.items() if line}

        checks = moved(**check_commands(self.check))
        return self.overridden(
            **moved(prepare=self.prepare, recheck=self.recheck, start=self.start),
            prepare_inputs=tuple(from_top(glob, way).lstrip("/") for glob in self.prepare_inputs),
            check=checks.get("") or checks or "",
            check_report=report_from(way, self.check_report),
            services={
                name: msgspec.structs.replace(service, **moved(start=service.start, ready=service.ready))
                for name, service in self.services.items()
            },
        )


def find_defaults(here: Path, root: Path) -> tuple[Path | None, JobDefaults]:
    """Read the nearest convoy.toml between a folder and the top of its repository, if there is one.

    The globs of `protect` count from the file's folder, and are returned as from the top.

    Raises:
        BadInput: the file is invalid.
    """
    for folder in (here, *here.parents):
        if folder.is_relative_to(root) and os.path.lexists(path := folder / FILE_NAME):
            return path, protecting_from_top(read_defaults(path), folder.relative_to(root))
    return None, JobDefaults()


def protecting_from_top(defaults: JobDefaults, folder: Path) -> JobDefaults:
    below = "/".join(folder.parts)
    return defaults.overridden(protect=tuple(from_top(glob, below) for glob in defaults.protect))


def read_defaults(path: Path) -> JobDefaults:
    """Read a convoy.toml.

    Raises:
        BadInput: the file can't be read, or has an unknown key or an invalid value.
    """
    try:
        if not path.is_file():
            raise BadInput(str(path), "it is not a regular file", _REMEDY)
        return parse_defaults(path, read_limited(path, MAX_PROJECT_BYTES))
    except (OSError, ValueError) as error:
        raise BadInput(str(path), f"it can't be read as TOML: {error}", _REMEDY) from error


def parse_defaults(path: Path, content: bytes) -> JobDefaults:
    try:
        text = decoding.decode_text(check_size(content, MAX_PROJECT_BYTES), str(path))
        values = parse_document(text, "toml")
    except ValueError as error:
        raise BadInput(str(path), f"it can't be read as TOML: {error}", _REMEDY) from error
    if isinstance(values.get("check"), dict):
        _check_named_checks(path, values["check"])
    for key, value in values.items():
        if key not in FILE_KEYS:
            reason = f"unknown key {key!r}; the file holds job defaults, not settings of workers or sandboxes"
            raise BadInput(str(path), reason, _advise_key(key))
        if key == "services":
            _check_services(path, value)
        try:
            decoding.convert({key: value}, JobDefaults)
            OPTIONS[key].field_value(value)
        except BadInput as error:
            raise BadInput(str(path), f"{key}: {error.reason}", error.remedy) from error
        except msgspec.ValidationError as error:
            raise BadInput(str(path), f"{key} can't be {value!r}", f"{key}: {FILE_KEYS[key]}") from error
        if isinstance(value, str) and "\0" in value:
            raise BadInput(str(path), f"{key} contains a NUL character", _REMEDY)
    compile_globs(values.get("protect", ()), f"{path}: protect")
    return decoding.convert(values, JobDefaults)


def _check_named_checks(path: Path, commands: Mapping[str, object]) -> None:
    """Also refuse a setting that has slipped into the table. `model = "pytest tests/model"` is a check."""
    for name, value in commands.items():
        is_command = isinstance(value, str) and (" " in value or value.startswith("./"))
        is_setting = name in FILE_KEYS and name not in ("check", "hooks")
        if name in ("prepare", "recheck") or (is_setting and not is_command):
            reason = f"{name} is below [check], so it would name a check instead of a setting"
            raise BadInput(str(path), reason, "Move it above the first table, or rename that check")
    try:
        validate_named_checks(commands)
    except BadInput as invalid:
        raise BadInput(str(path), f"{invalid.field}: {invalid.reason}", invalid.remedy) from invalid


def _advise_key(unknown: str) -> str:
    """Name the key that was meant. A job file has other names for some of them."""
    if (option := option_of(unknown)) and option.in_file:
        return f"Use {option.name}: {option.in_file}"
    return did_you_mean(unknown, FILE_KEYS)


def _check_services(path: Path, value: object) -> None:
    """Check the services as those of a job file, whose errors name the field."""
    try:
        for problem in service_problems(as_spec({"repository": ".", "services": value}).services):
            raise problem
    except BadInput as error:
        raise BadInput(str(path), f"{error.field}: {error.reason}", error.remedy) from error


def render_defaults(defaults: JobDefaults, comments: Comments | None = None) -> str:
    parts = ['# Defaults of `convoy run "GOAL"`. Options on the command line override them.\n']
    for key, text in render_entries(defaults, comments):
        parts.append(f"# {FILE_KEYS[key]}\n{text}" if key else text)
    return "\n".join(parts)


def render_entries(defaults: JobDefaults, comments: Comments | None = None) -> Iterator[tuple[str, str]]:
    """Yield the key and the TOML of each setting and service, and last any comments without a setting."""
    unplaced = dict(comments or {})

    def take_comment(key: str) -> str:
        return "".join(map(_comment_line, unplaced.pop(key, ())))

    def render(key: str, value: object, table: str = "") -> str:
        comment = take_comment(table + key)
        if isinstance(value, dict):
            return comment + "".join(render(f"{key}.{name}", inner, table) for name, inner in value.items())
        return comment + _assignment(key, value)

    values = msgspec.to_builtins(defaults)
    services = values.pop("services", {})
    yield from ((key, render(key, value)) for key, value in values.items())
    for name, service in services.items():
        table = f"services.{name}"
        lines = (render(key, value, f"{table}.") for key, value in service.items() if value)
        yield "services", f"{take_comment(table)}[{table}]\n{''.join(lines)}"
    if unplaced:
        yield "", "".join(map(take_comment, list(unplaced)))


def _comment_line(text: str) -> str:
    """Return a comment that can neither begin a setting nor control a terminal."""
    printable = "".join(char if char.isprintable() else " " for char in text)
    return f"# {printable}".rstrip() + "\n"


def _assignment(key: str, value: object) -> str:
    if isinstance(value, str) and _is_plain_script(value):
        return f"{key} = '''\n{value}'''\n"
    # JSON's strings, numbers and arrays are valid TOML, except that TOML escapes DEL too.
    text = json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    return f"{key} = {text}\n"


def _is_plain_script(text: str) -> bool:
    """Return whether a text has several lines, and needs no escapes in a literal string."""
    return "\n" in text and "'''" not in text and text.replace("\n", "").isprintable()
