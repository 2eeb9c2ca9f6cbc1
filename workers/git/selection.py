"""Selects the files that a job works on, and names those that can't be edited.

Contents are those of git's objects: no filter, no line end conversion, no work tree.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.schemas.text.globs import compile_globs, is_literal
from codeconvoy.schemas.text.paths import normalise
from codeconvoy.schemas.topics import MAX_FILES_PER_JOB
from codeconvoy.workers.git.attributes import FILE_NAME, Attributes
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import Files, files_of, is_utf8
from codeconvoy.workers.merge.lines.regions import BINARY_PROBE
from codeconvoy.workers.source_code.charset import is_binary

_LFS = b"version https://git-lfs.github.com/spec/"
_LFS_BYTES = 1024
MAX_SKIPPED = 100
"""The most skipped files that a selection lists."""
_REMEDY = "Leave it out"

type Read = Callable[[str], bytes]
"""Reads a file by its path. Raises Unfit if it can't be edited for its content."""


@dataclass(frozen=True, slots=True)
class SourceFile:
    """One file as the workspace holds it."""

    path: str
    content: bytes


@dataclass(frozen=True, slots=True)
class Skipped:
    """A file that a glob matched and that can't be edited."""

    path: str
    """The file's path, with escapes for bytes that are not UTF-8."""
    reason: str


@dataclass(frozen=True, slots=True)
class Selection:
    """The files of a job, each part sorted by path."""

    files: tuple[SourceFile, ...]
    absent: tuple[str, ...]
    """Named paths that hold no file: they may be created."""
    skipped: tuple[Skipped, ...]
    """The skipped files, at most `MAX_SKIPPED`."""


class Unfit(Exception):
    """A file can't be edited, for example because it is binary. The message gives the reason."""


def select(
    source: Source, globs: Sequence[str], exclude: Sequence[str] = (), paths: Sequence[str] = ()
) -> Selection:
    """Read the files that a job selects: those that match `globs` but not `exclude`, and the exact `paths`.

    Raises:
        BadInput: see `match`, `inspect` and `check_selected`.
    """
    files = files_of(source.repo, source.commit)

    def read(path: str) -> bytes:
        return read_checked(source.repo, files[path])

    wanted = match(files, globs, exclude, paths)
    with Attributes({path: read(path) for path in attribute_files(files)}) as attributes:
        selection = inspect(files, wanted, read, attributes)
    check_selected(selection)
    return selection


def attribute_files(files: Files) -> list[str]:
    """Return the paths of the `.gitattributes` files among `files`, except paths that are not UTF-8."""
    return [
        path
        for path, entry in files.items()
        if path.rpartition("/")[2] == FILE_NAME
        and entry.mode in (Mode.FILE, Mode.EXECUTABLE)
        and is_utf8(path)
    ]


def match(
    files: Files, globs: Sequence[str], exclude: Sequence[str], paths: Sequence[str]
) -> Mapping[str, str]:
    """Return the paths that a job selects, each with the job's field that names it, such as `paths[0]`.

    The field is empty for a path that only a wildcard matches.

    Args:
        files: all files of the commit.
        globs: patterns as in a .gitignore. One without wildcards names its file.
        exclude: patterns of files to leave out. They don't apply to `paths`.
        paths: exact paths, which need not exist.
    Raises:
        BadInput: a glob or a path is invalid, a glob matches no file, or too many files are selected.
    """
    named = {normalise(path, f"paths[{i}]"): f"paths[{i}]" for i, path in enumerate(paths)}
    unwanted = compile_globs(exclude, "exclude")
    matched: set[str] = set()
    for i, (glob, spec) in enumerate(zip(globs, compile_globs(globs, "files"), strict=True)):
        literal = glob.lstrip("/") if is_literal(glob) else ""
        if "/" in glob and literal in files:  # programs list thousands of files: each would be searched for
            hits = {literal}
        else:
            hits = {path for path in files if spec.match_file(path)}
        if not hits and files:
            raise BadInput(f"files[{i}]", f"{glob!r} matches no file", "Check it against `git ls-files`")
        kept = {path for path in hits if not any(pattern.match_file(path) for pattern in unwanted)}
        if literal in kept:
            named[literal] = f"files[{i}]"
        matched |= kept
    if globs and files and not matched and not named:
        raise BadInput("exclude", "it excludes every file that the globs match", "Narrow it")
    wanted = dict.fromkeys(matched, "") | named
    if len(wanted) > MAX_FILES_PER_JOB:
        reason = f"{len(wanted)} files are selected, more than {MAX_FILES_PER_JOB}"
        raise BadInput("files", reason, "Narrow the globs, or make several jobs of it")
    return dict(sorted(wanted.items()))


def inspect(files: Files, wanted: Mapping[str, str], read: Read, attributes: Attributes) -> Selection:
    """Read the wanted files, and skip those that can't be edited.

    Those are symbolic links, submodules, binary and very large files, files that git stores by a filter (as
    Git LFS does), and unsafe paths. One that the job names is an error.

    Raises:
        BadInput: a named file can't be edited.
    """
    selected: list[SourceFile] = []
    absent: list[str] = []
    skipped: list[Skipped] = []
    for path, field in wanted.items():
        entry = files.get(path)
        try:
            _check_filter(path, attributes)
            if entry is None:
                _check_creatable(path, files)
                absent.append(path)
            else:
                _check_entry(path, entry)
                selected.append(SourceFile(path, _checked(read(path))))
        except Unfit as unfit:
            if field:
                raise BadInput(field, f"{path!a} {unfit}", _REMEDY) from unfit
            skipped.append(Skipped(printable(path), str(unfit)))
    return Selection(tuple(selected), tuple(absent), tuple(skipped[:MAX_SKIPPED]))


def check_selected(selection: Selection) -> None:
    """Refuse a selection of which nothing can be edited.

    Raises:
        BadInput: names one of the files.
    """
    if selection.skipped and not selection.files and not selection.absent:
        first = selection.skipped[0]
        raise BadInput("files", f"none can be edited: {first.path!r} {first.reason}", "Choose other files")


def printable(path: str) -> str:
    """Return the path with escapes for bytes that are not UTF-8, which no record can hold."""
    return path.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")


def read_checked(repo: pygit2.Repository, entry: Entry) -> bytes:
    """Return a file's content from git; its size is looked at before it is loaded.

    Raises:
        Unfit: it is too large, or missing.
    """
    try:
        _, size = repo.odb.read_header(pygit2.Oid(hex=entry.blob))
    except (KeyError, pygit2.GitError) as error:
        raise Unfit("is missing from this clone (a partial one?)") from error
    _check_size(size)
    return read_blob(repo, entry.blob)


def _check_size(size: int) -> None:
    if size > MAX_PROPOSAL_BYTES:
        raise Unfit(f"has {size:,} bytes, more than {MAX_PROPOSAL_BYTES:,}")


def _check_entry(path: str, entry: Entry) -> None:
    if entry.mode is Mode.SYMLINK:
        raise Unfit("is a symlink")
    if entry.mode is Mode.SUBMODULE:
        raise Unfit("is a submodule")
    try:
        if normalise(path) != path:
            raise Unfit("is not spelled in a way that is safe everywhere")
    except BadInput as error:
        raise Unfit(f"is not a safe path ({error.reason})") from error


def _check_filter(path: str, attributes: Attributes) -> None:
    named = attributes.filter_of(path)
    if named:
        raise Unfit(f"is stored by the git filter {named!a}, which is never run here")


def _checked(content: bytes) -> bytes:
    _check_size(len(content))
    if is_binary(content, BINARY_PROBE):
        raise Unfit("is binary")
    if len(content) <= _LFS_BYTES and content.startswith(_LFS):
        raise Unfit("is a Git LFS pointer")
    return content


def _check_creatable(path: str, files: Files) -> None:
    """Check that nothing is in the way of a new path, and that it is not a glob."""
    if "*" in path or "?" in path:
        raise Unfit("names no file, and globs belong in `files`")
    parts = path.split("/")
    for depth in range(1, len(parts)):
        if (above := "/".join(parts[:depth])) in files:
            raise Unfit(f"is below {above!r}, which is not a directory")
    if any(other.startswith(f"{path}/") for other in files):
        raise Unfit("is a directory")
