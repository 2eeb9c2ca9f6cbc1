"""Finds flaws in a merged file, such as a syntax error or a doubled name, even if git merged it cleanly.

A flaw makes the file count as a conflict. That goes to the job's next merge strategy, and so to the agent
that wrote the edit, whose resolution is not judged here. A flaw that one side had before the merge is
ignored.

Each check has a limit on size or time. `ruff` runs as a process, without any configuration, and gets only the
file on its stdin. Parsers are imported on demand, because git starts `convoy merge` once for each file.
"""

import json
import re
import time
import tomllib
from collections.abc import Callable, Mapping, Sequence
from pathlib import PurePosixPath
lazy import io
lazy import tokenize

lazy import yaml

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.schemas.text.exit_status import describe_kill
from codeconvoy.workers.machine.run_program import ProgramTimeout
from codeconvoy.workers.machine.run_ruff import CHECK_INPUT, run_ruff
from codeconvoy.workers.merge.languages import detect_language, is_data
from codeconvoy.workers.merge.languages.changelogs import find_slipped_entry, lists_releases
from codeconvoy.workers.merge.lines.markers import new_marker
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation.duplicate_names import doubled_names
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree
lazy from codeconvoy.workers.merge.validation.missing_names import missing_names

LINT_SECONDS = 10
"""Deadline of all runs of ruff for one candidate; 20 ms is usual for one."""

MAX_YAML_BYTES = 1024 * 1024
"""The largest YAML file that is parsed. Parsing takes a second for each megabyte."""

_LINT_CODES = "F"
_LINT_IGNORED = "F401,F811,F841"
"""The ruff rules that are ignored: unused imports, unused variables and redefinitions.

Two sides that each drop a use leave a harmless unused name. An import that both sides add is harmless too,
and `doubled_names` finds all other redefinitions.
"""

_LINE_NUMBER = re.compile(r"\bline \d+")


class _NotLinted(Exception):
    """ruff can't read the file, so the merge is refused."""


def objections(path: str, merged: bytes, sides: Sides) -> tuple[str, ...]:
    """Return the reasons to reject a merged file; empty if there are none. Its suffix selects the parser.

    Raises:
        NotStarted: ruff is not installed, or the machine is too busy for it.
    """
    held = tuple(side for side in (sides.ours, sides.theirs) if side is not None)
    if merged in held:
        return ()
    if contradictions := _find_contradictions(path, merged, sides):
        return contradictions
    language = detect_language(path)
    is_other_code = language not in ("", "python") and not is_data(language)  # Python has ruff
    if is_other_code and (missing := missing_names(language, merged, sides)):
        return tuple(f"one side removes {name}, and the other uses it" for name in missing)
    return unreadable(path, merged, held)


def needs_markers(path: str, merged: bytes, sides: Sides) -> bool:
    """Return whether a merged file that validation has rejected should be shown with conflict markers.

    It should if it does not parse, defines a name twice, or has a changelog entry in the wrong release. If it
    only lacks a name, there is nothing to choose between the sides.
    """
    parse = _PARSERS.get(detect_language(path))
    return bool(_find_contradictions(path, merged, sides) or (parse and _flaw(parse, merged)))


def _find_contradictions(path: str, merged: bytes, sides: Sides) -> tuple[str, ...]:
    if lists_releases(path, sides.base or merged) and (slip := find_slipped_entry(merged, sides)):
        return (slip,)
    return tuple(f"both sides add {name}" for name in doubled_names(path, merged, sides))


def unreadable(path: str, merged: bytes, held: Sequence[bytes]) -> tuple[str, ...]:
    """Return the reasons to reject a file, however it was merged: conflict markers or parse errors that its
    sides lack."""
    if marked := new_marker(merged, held):
        return (f"the merge left a conflict marker: {marked}",)
    return _flaws(path, merged, held)


def _flaws(path: str, merged: bytes, sides: Sequence[bytes]) -> tuple[str, ...]:
    """Return why the merged file can't be read, or what a linter finds in it and in neither side."""
    parse = _PARSERS.get(detect_language(path))
    if parse is _parse_yaml and max(map(len, (merged, *sides))) > MAX_YAML_BYTES:
        return ()
    if parse is None:
        return ()
    # The merged file first: it is nearly always sound, and parsing every side costs the most.
    flaw = _flaw(parse, merged)
    flaws: tuple[str, ...] = ()
    if flaw:
        flaws = (f"the merged file does not parse, and all sides did: {flaw}",)
    elif parse is python_tree:
        flaws = _new_findings(PurePosixPath(path).suffix.lower(), merged, sides, parse)
    if flaws and not any(_flaw(parse, side) for side in sides):
        return flaws
    return ()


def _new_findings(
    suffix: str, candidate: bytes, sides: Sequence[bytes], parse: Callable[[bytes], object]
) -> tuple[str, ...]:
    """Return ruff's findings that are in the candidate and in no side, such as undefined names."""
    deadline = time.monotonic() + LINT_SECONDS
    try:
        findings = _findings(suffix, candidate, deadline)
        for side in sides:
            if not findings or _flaw(parse, side):
                break
            known = _findings(suffix, side, deadline)
            findings = {key: text for key, text in findings.items() if key not in known}
    except _NotLinted as unknown:
        return (str(unknown),)
    return tuple(sorted(findings.values()))


def _findings(suffix: str, content: bytes, deadline: float) -> dict[tuple[str, str], str]:
    """ruff's findings by code and message (without line numbers, which merging moves)."""
    arguments = (
        *(*CHECK_INPUT, "--output-format=json", "--exit-zero"),
        *(f"--select={_LINT_CODES}", f"--ignore={_LINT_IGNORED}", f"--stdin-filename=merged{suffix}"),
    )
    try:
        run = run_ruff(*arguments, given=_as_utf8(content), seconds=max(0.0, deadline - time.monotonic()))
    except FileNotFoundError as missing:
        raise NotStarted("ruff", str(missing), "Reinstall codeconvoy: ruff comes with it") from missing
    except ProgramTimeout as late:
        raise NotStarted(
            "ruff", f"it did not end in {LINT_SECONDS} s", "Is the machine overloaded?"
        ) from late
    if run.status < 0:
        raise NotStarted("ruff", f"it was {describe_kill(run.status)}", "Try again")
    if run.status:
        raise _NotLinted(f"ruff failed: {run.errors.strip()[:200]}")
    return {
        (finding["code"] or "", _LINE_NUMBER.sub("line", finding["message"])): (
            f"{finding['code'] or 'syntax'}: {finding['message']}"
        )
        for finding in json.loads(run.stdout)
    }


def _as_utf8(content: bytes) -> bytes:
    """Convert Python source from the encoding of its coding cookie to UTF-8. It parses, so it decodes."""
    encoding, _ = tokenize.detect_encoding(io.BytesIO(content).readline)
    return content.decode(encoding).encode()


def _flaw(parse: Callable[[bytes], object], content: bytes) -> str:
    try:
        parse(content)
    except NOT_PYTHON as error:
        return f"{type(error).__name__}: {' '.join(str(error).split())[:200]}"
    return ""


def _parse_toml(content: bytes) -> None:
    text = content.decode()
    try:
        tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        number = _LINE_NUMBER.search(str(error))
        row = text.splitlines()[int(number[0].removeprefix("line ")) - 1 :][:1] if number else []
        raise ValueError(f"{error}: {''.join(row)}") from error


def _parse_yaml(content: bytes) -> None:
    """Compose the documents without constructing them: aliases are resolved, and custom tags are no error."""
    try:
        for _ in yaml.compose_all(content, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
            pass
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from error


_PARSERS: Mapping[str, Callable[[bytes], object]] = frozendict(
    {"python": python_tree, "json": json.loads, "toml": _parse_toml, "yaml": _parse_yaml}
)
