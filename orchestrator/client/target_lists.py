"""Reads the targets of `convoy run --each` from its arguments, and from the lists that those name."""

import os
import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

from codeconvoy.orchestrator.actions.project.job_of_goals import Warn
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.schemas.text.file_limits import read_limited
from codeconvoy.workers.forge.gh_settings import clone_prefix
from codeconvoy.workers.git.source import Local, locate

MAX_TARGETS = 1_000
_OWNER_AND_NAME = re.compile(r"\w[\w-]*/(?!\.\.?\Z)[\w.-]+", re.ASCII)
_AFTER_TARGET = re.compile(r"\t|\s#")
"""Matches the start of a comment, or of the further columns of `gh repo list`."""


def list_targets(arguments: Iterable[str], warn: Warn) -> dict[str, str]:
    """Return the targets that the arguments of `--each` name, as URLs and absolute folders.

    Each maps to an empty text, or to a sentence if its reading may surprise, as when `acme/shop` is taken for
    a URL. The argument `@FILE` names a list of targets, whose paths start from that file's folder.
    """
    targets: dict[str, str] = {}
    for argument in arguments:
        if argument.startswith("@") and not os.path.isdir(argument):
            targets.update(_listed_in(Path(argument[1:]).expanduser()))
        elif os.path.isfile(argument):  # a glob matches the README beside the services, too
            warn(f"Note: skipping the file {argument}. If it lists targets, write @{argument}")
        else:
            targets[_absolute(argument, Path.cwd())] = ""
    if not 0 < len(targets) <= MAX_TARGETS:
        remedy = f"Give 1 to {MAX_TARGETS:,} clones, folders or URLs, and then the goal"
        raise BadInput("--each", f"there are {len(targets):,} targets", remedy)
    return targets


def _listed_in(file: Path) -> Iterator[tuple[str, str]]:
    folder = file.parent.absolute() if file.is_file() else Path.cwd()  # a pipe has no folder
    prefix = cache(lambda: clone_prefix(os.environ))
    for number, line in enumerate(_lines_of(file), 1):
        if not line or line.startswith("#"):
            continue
        is_folder = os.path.isdir(folder / os.path.expanduser(line))
        target = line if is_folder else _AFTER_TARGET.split(line)[0].strip()
        if _OWNER_AND_NAME.fullmatch(target) and not os.path.isdir(folder / target):
            url = f"{prefix()}{target.removesuffix('.git')}.git"
            yield url, f"{target!r} is no folder in {folder}, so it was read as {url}"
            continue
        try:
            yield _absolute(target, folder), ""
        except BadInput as error:
            raise BadInput(f"{file}, line {number}", error.reason, error.remedy) from error


def _lines_of(file: Path) -> list[str]:
    try:
        text = decode_text(read_limited(file), str(file))
    except (OSError, ValueError) as error:
        remedy = "List one target a line, in UTF-8"
        raise BadInput("--each", f"{str(file)!r} can't be read: {error}", remedy) from error
    return [line.strip() for line in text.split("\n")]


def _absolute(target: str, folder: Path) -> str:
    location = locate(target)
    if isinstance(location, Local):
        return os.path.realpath(folder / location.path)
    return target
