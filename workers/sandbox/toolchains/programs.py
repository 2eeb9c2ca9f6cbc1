"""Finds the files that the programs on a PATH need, and the files among them that may hold secrets."""

import contextlib
import os
import re
import stat
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from pathlib import Path
lazy import pwd

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.python import CONDA_RECORDS
from codeconvoy.workers.ecosystems.tool_settings import read_existing

SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32")
"""Directories of the host that every sandbox shows."""
_ALWAYS_SHOWN = tuple(f"{folder}/" for folder in (*SYSTEM, "/etc/alternatives"))
MAX_SINGLE_PROGRAMS = 200
"""Programs in one directory that can be shown one by one. Each takes a mount."""
_CONDA_ENVIRONMENTS = ("", "envs/*/", "versions/*/", "versions/*/envs/*/")
_MAX_LINKS = 40
_PROGRAM_FOLDERS = ("bin", "sbin", "shims", "condabin")
_PACKAGE_MARKERS = ("pyvenv.cfg", "codex-package.json")
_LIBRARIES = ("lib", "lib64", "libexec", "include")
_FOLDERS_BY_MARKER = dict(gather(lambda ecosystem: ecosystem.installations.items()))
_HIDDEN = (
    *(".env", ".env.*", ".netrc", ".git-credentials", "credentials", "credentials.*"),
    *("*.key", "id_rsa", "id_ed25519"),
    *gather(lambda ecosystem: ecosystem.secrets),
)


def is_below(path: str | Path, folders: Iterable[str | Path]) -> bool:
    """Return whether a path is one of the folders or inside of one, judged by its name alone."""
    return any(f"{path}/".startswith(f"{str(folder).rstrip('/')}/") for folder in folders)


def outermost(paths: Iterable[str | Path]) -> tuple[str, ...]:
    """Return the paths that are inside neither each other nor `SYSTEM`, sorted."""
    kept: list[str] = []
    for path in sorted(set(map(str, paths))):
        if not is_below(path, (*SYSTEM, *kept)):
            kept.append(path)
    return tuple(kept)


def holds_home(folder: Path) -> bool:
    """Return whether a directory is, or contains, the home of the worker's user or of its own owner."""
    homes = [os.path.expanduser("~")]
    with contextlib.suppress(KeyError, OSError):  # the owner has no account, or the directory is gone
        homes.append(pwd.getpwuid(folder.stat().st_uid).pw_dir)
    return any(is_below(os.path.realpath(home), [os.path.realpath(folder)]) for home in homes)


def directories_of(prefix: Path) -> tuple[Path, ...]:
    """Return the folders of an installation prefix that its programs need, such as `bin` and `lib`.

    The rest may be private: `~/.cargo` and `~/.local` also hold tokens. A prefix that holds only packages,
    such as a virtual environment, is returned whole.
    """
    if _is_package(prefix):
        return (prefix,)
    usual = (path for path in matching(prefix, ["bin", *_LIBRARIES]) if not holds_home(path))
    return (*usual, *_marked_folders(prefix))


def _marked_folders(prefix: Path) -> Iterator[Path]:
    """Yield the further folders of an installation that one of its files identifies."""
    for marker, folders in _FOLDERS_BY_MARKER.items():
        if os.path.exists(prefix / marker) and not holds_home(prefix):
            yield from (path for path in matching(prefix, folders) if not holds_home(path))


def installation_of(program: Path) -> tuple[Path, ...]:
    """Return the folders that a sandbox must show for a program: its package, or its `bin`, `lib` and so on.

    The result is empty for a standalone program.
    """
    if package := next(filter(_is_package, program.parents), None):
        return (package,)
    folder = program.parent
    if folder.name in (*_PROGRAM_FOLDERS, "libexec") and not holds_home(folder):
        return (folder, *directories_of(folder.parent))
    return ()


def paths_for(folder: Path) -> set[Path]:
    """Return the files and directories that the programs in a directory of the PATH need."""
    is_system = is_below(folder, SYSTEM)
    candidates = _links_in(folder) if is_system else matching(folder, ["*"])
    programs = list(filter(_is_program, candidates))
    if not is_system and len(programs) > MAX_SINGLE_PROGRAMS and not installation_of(programs[0]):
        return set()
    interpreters = {Path(name) for name in map(interpreter_of, programs) if os.path.isabs(name)}
    interpreters.update(_base_interpreters(folder.parent))
    # A home without `bin` is on the PATH itself, as that of pnpm 10.
    return needed_by((*programs, *filter(_is_program, interpreters))) | {*_marked_folders(folder)}


def needed_by(programs: Iterable[Path]) -> set[Path]:
    """Return the installations of these programs, and of each symlink on the way to them."""
    installations: dict[Path, tuple[Path, ...]] = {}
    paths: set[Path] = set()
    resolve = cache(os.path.realpath)  # the system's thousands of links lead through a few directories
    for program in programs:
        for name in _follow_links(str(program), resolve):
            if not f"{name}/".startswith(_ALWAYS_SHOWN):
                step = Path(name)
                if step.parent not in installations:
                    installations[step.parent] = installation_of(step)
                paths.update(installations[step.parent] or [step])
    return paths


def find_secrets(folder: Path) -> Iterator[Path]:
    """Yield the files in and beside a `bin` directory that may hold secrets, such as `.env` or `id_rsa`.

    A sandbox sees them empty. Some are folders, such as conda's records.
    """
    for place in (folder, folder.parent):
        yield from (path for path in matching(place, _HIDDEN) if _is_data(path) or path.suffix == ".bash")
        yield from matching(place, [f"{prefix}{CONDA_RECORDS}/" for prefix in _CONDA_ENVIRONMENTS])
    if not is_below(folder, SYSTEM):
        for path in filter(_is_data, matching(folder, ["*"])):
            # With a umask of 077 all files are private, and the directory too.
            if folder.stat().st_mode & stat.S_IROTH and not path.stat().st_mode & stat.S_IROTH:
                yield path


def interpreter_of(program: Path) -> str:
    try:
        with program.open("rb") as file:
            first = file.readline(512)
    except OSError:
        return ""
    words = first[2:].decode(errors="replace").split() if first.startswith(b"#!") else []
    if words and words[0].endswith("/env"):
        words = [word for word in words[1:] if not word.startswith("-")]
    if words:
        return words[0]
    return ""


def matching(folder: Path, patterns: Iterable[str]) -> Iterator[Path]:
    """Yield the existing paths below a directory that match a glob. Unreadable ones count as absent."""
    for pattern in patterns:
        with contextlib.suppress(OSError):
            yield from sorted(filter(os.path.exists, folder.glob(pattern)))


def _base_interpreters(prefix: Path) -> Iterator[Path]:
    """Yield the Python that a virtual environment was made from. After `--copies`, no link leads there."""
    for text in read_existing(prefix / "pyvenv.cfg"):
        for folder in re.findall(r"(?m)^home *= *(/.*)$", text):
            yield from matching(Path(folder), ["python3"])


def _is_package(folder: Path) -> bool:
    """Return whether a directory holds only installed packages, as node_modules does."""
    has_marker = any(os.path.exists(folder / marker) for marker in _PACKAGE_MARKERS)
    is_installation = has_marker and not os.path.exists(folder / ".git")
    return (folder.name == "node_modules" or is_installation) and not holds_home(folder)


def _is_program(path: Path) -> bool:
    return not path.name.startswith(".") and os.path.isfile(path) and os.access(path, os.X_OK)


def _is_data(path: Path) -> bool:
    return os.path.isfile(path) and not _is_program(path)


def _links_in(folder: Path) -> list[Path]:
    try:
        with os.scandir(folder) as entries:
            return [Path(entry) for entry in entries if entry.is_symlink()]
    except OSError:
        return []


def _follow_links(path: str, resolve: Callable[[str], str]) -> Iterator[str]:
    """Yield a path and each further one on the way to its file. All must exist for the first to resolve."""
    for _ in range(_MAX_LINKS):
        yield path
        folder = resolve(os.path.dirname(path))
        path = os.path.join(folder, os.path.basename(path))
        yield path
        if not os.path.islink(path):
            return
        path = os.path.normpath(os.path.join(folder, os.readlink(path)))
