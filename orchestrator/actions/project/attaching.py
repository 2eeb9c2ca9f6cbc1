"""Reads the local files that a user attaches: with `--attach`, or by naming a picture in a typed text.

Only a front end that has a text from its own user may pass it here. The text of an issue, a comment, a Kafka
record or an agent must never choose a file of this machine.
"""

import os
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from pygit2 import Tree

from codeconvoy.orchestrator.actions.project.named_files import NamedFile, find_file, find_named_files
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import (
    MAX_ATTACHMENT_BYTES,
    PICTURE_SUFFIXES,
    Attachable,
    Attachment,
    Upload,
    check_attachments,
)
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.git.remote.partial_clones import open_with_files
from codeconvoy.workers.machine.operating_system import advise_on_missing_file
from codeconvoy.workers.sandbox.toolchains.programs import SYSTEM

_OPTION = "--attach"
_NAMED = 5


@dataclass(frozen=True, slots=True)
class TypedText:
    """A goal or a message that the user has written."""

    text: str
    folders: tuple[Path, ...]
    """The folders from which its relative paths may start."""
    may_attach: bool = True
    """False if the text may be somebody else's. Its pictures then only get a warning, like other files."""


def read_attachments(given: Sequence[Attachable] | None, here: Path) -> tuple[Attachment, ...]:
    """Read the files of `--attach`.

    Raises:
        BadInput: one can't be read, or they exceed a limit.
    """
    files: list[Attachment] = []
    for file in [given] if isinstance(given, str | os.PathLike) else given or ():
        if isinstance(file, tuple):
            files.append(Upload.of(*file))
        else:
            name = os.fspath(file)
            files.append(_read(name, find_file(name, [here]) or here / name, _OPTION))
        check_attachments(files, _OPTION)
    return tuple(dict.fromkeys(files))


def attach_pictures(
    typed: TypedText,
    attached: Sequence[Attachment],
    is_committed: Callable[[Path], bool],
    warn: Callable[[str], None],
) -> tuple[Attachment, ...]:
    """Return as attachments the pictures whose paths appear in a text that the user has typed.

    Warn of the other files that the text names, if the agent will not have them.

    A file needs neither if it is `attached` already, or if the agent finds it in its checkout.

    Raises:
        BadInput: a picture can't be read, or the files exceed a limit.
    """
    known = {find_file(file.name, typed.folders) for file in attached}
    pictures: list[Attachment] = []
    lacking: list[NamedFile] = []
    for named in find_named_files(typed.text, typed.folders):
        path = named.path
        if path is None:
            if _is_lost_picture(named):
                problem = f"there is no file {named.spelling!r}, so no agent gets that picture"
                warn(f"Warning: {problem}. {advise_on_missing_file('Check the path')}")
        elif path in known or (not named.is_absolute and is_committed(path)):
            continue
        elif typed.may_attach and (picture := _read_picture(named.spelling, path)):
            pictures.append(picture)
            check_attachments((*attached, *pictures), _OPTION)
            warn(f"Attaching {picture.name}")
        elif not (is_committed(path) or any(map(path.is_relative_to, SYSTEM))):
            lacking.append(named)
    if lacking:
        names = first_names([repr(named.spelling) for named in lacking], _NAMED)
        remedy = f"If it should, add {_OPTION} {shlex.quote(str(lacking[0].path))}"
        warn(f"Warning: the agent does not get {names}, which the commit lacks.\n{remedy}")
    return tuple(pictures)


def attach_to_message(
    typed: TypedText, given: Sequence[Attachable] | None, cache: Path, warn: Callable[[str], None]
) -> tuple[Attachment, ...]:
    """Return the attachments of a user's message: the files of `--attach`, and the pictures that it names.

    Relative paths of `--attach` start from the working directory.
    """
    here = Path.cwd()
    attached = read_attachments(given, here)
    return (*attached, *attach_pictures(typed, attached, committed_in(find_root(here), "HEAD", cache), warn))


def committed_in(repository: Path, ref: str, cache: Path) -> Callable[[Path], bool]:
    """Return a function that takes a path in the working tree, and returns whether `ref` has that file."""

    def is_committed(path: Path) -> bool:
        root = repository.resolve()
        if not path.is_relative_to(root):
            return False
        try:
            source = open_with_files(str(root), ref, cache)
        except BadInput:  # a message may be sent from any folder
            return False
        tree = source.repo[source.commit].peel(Tree)
        relative = path.relative_to(root)
        folders = (tree[str(folder)] for folder in relative.parents[:-1] if str(folder) in tree)
        is_in_submodule = any(folder.type_str == "commit" for folder in folders)
        return is_in_submodule or str(relative) in tree

    return is_committed


def _is_lost_picture(named: NamedFile) -> bool:
    """Tell a mistyped path from an address in a web application, such as /static/logo.png."""
    spelling = named.spelling.removeprefix("file://")
    is_on_disk = spelling.startswith(("~", "/Users/")) or os.path.isdir(Path(*Path(spelling).parts[:2]))
    return is_on_disk and spelling.lower().endswith(PICTURE_SUFFIXES)


def _read_picture(spelling: str, path: Path) -> Upload | None:
    if not spelling.lower().endswith(PICTURE_SUFFIXES):
        return None
    file = _read(spelling, path, "picture")
    # A link with the name of a picture may lead to any file.
    return file if file.picture_format else None


def _read(name: str, path: Path, field: str) -> Upload:
    if os.path.isdir(path):
        raise BadInput(field, f"{name!r} is a folder", "Attach its files, or an archive of it")
    if os.path.exists(path) and not path.is_file():  # reading a pipe may never end
        raise BadInput(field, f"{name!r} is not a regular file", "Save its content to a file first")
    try:
        with path.open("rb") as file:
            return Upload.of(name, file.read(MAX_ATTACHMENT_BYTES + 1))
    except OSError as error:
        remedy = advise_on_missing_file("Check the path")
        raise BadInput(field, f"{name!r} can't be read: {error.strerror}", remedy) from error
