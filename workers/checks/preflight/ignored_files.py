"""Names the ignored files of the user's clone, such as `.env`, that a check or an application may lack."""

import posixpath
import re
import shlex
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.schemas.parts.named_checks import shell_line
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.checks.runs.causes import find_source_errors
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.ecosystems.failures import error_lines
from codeconvoy.workers.sandbox.launcher.places import CHECKOUT
from codeconvoy.workers.sandbox.toolchains.programs import matching
from codeconvoy.workers.sandbox.toolchains.shared_files import MAX_SHARED_BYTES, SETTING, place_files
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_MAX_NAMED = 5
_MAX_SEARCHED = 5_000
_NO_FILE = re.compile(r"(?i)no such file|ENOENT|not ?found|n[o']t exist|(?:not|n't) (?:find|open) ")
_PLACE_OF_ERROR = re.compile(r"\bfrom .*|\S*(?:node_modules|site-packages)/\S*")
_PATH = re.compile(r"[\w./@+-]*[./][\w./@+-]*\w")
_DOTENV = re.compile(r"(?:.*/)?\.env(?:\.test)?(?:\.local)?")
_DOTENV_OF_APPLICATION = re.compile(r"(?:.*/)?\.env(?:\.dev|\.development)?(?:\.local)?")
_LOADS_DOTENV = re.compile(rb"(?i:dotenv)|(?<![\w.)\]])\.env\b")
_NO_CODE = re.compile(
    r".*(?:ignore|lock|-lock\.\w+|\.(?:md|rst))|(?:.*/)?\.env.*"
    r"|.*(?:compose[\w.-]*\.ya?ml|Dockerfile[\w.-]*)|\.(?:github|vscode|devcontainer)/.*"
)
_OUTPUT = re.compile(r".*(?:cache|\.(?:py[co]|log|o|so|class|tsbuildinfo|coverage|DS_Store))")


def name_ignored_files(
    checked: Checked, outcome: CommandOutcome, commands: SnapshotCommands, tree: SnapshotTree
) -> Checked:
    """Add to a preflight's result the git-ignored files that are shared, and any that a failed check lacks.

    The job stops if an error of the check names such a missing file. A missing `.env` is usually not
    reported. So the job also stops if the project's code loads one that is not shared, unless a test is known
    to pass, or an error in the source explains the failure.
    """
    shared_files = commands.preparations.policy.toolchains.shared_files
    shared = sorted(path for path in place_files(shared_files, tree.clone) if path not in tree.files)
    if checked.is_red and tree.clone:
        checked = _explain(checked, outcome, commands, tree, shared)
    note = f"\nNote: agents and their models can read {', '.join(map(repr, shared))} ({SETTING})"
    if shared:
        return replace(checked, reason=checked.reason + note)
    return checked


def find_unshared_dotenvs(tree: SnapshotTree, directory: str, shared: Collection[str]) -> list[str]:
    """Return the git-ignored `.env` files of the user's clone that are not `shared` with sandboxes.

    An application loads such files in development, and reports no error if they are missing.
    """
    paths = filter(_DOTENV_OF_APPLICATION.fullmatch, _nearby_paths(tree, directory))
    return _select_lacking(paths, tree, shared)


def find_needed_files(output: str, tree: SnapshotTree, directory: str, shared: Collection[str]) -> list[str]:
    """Return the ignored files of the clone that an output reports as missing."""
    return _select_lacking(_missing_paths(output, tree, directory), tree, shared)


def _select_lacking(paths: Iterable[str], tree: SnapshotTree, shared: Collection[str]) -> list[str]:
    def is_lacking(path: str) -> bool:
        file = Path(tree.clone, path)
        if not is_normal(path) or path in tree.files or path in shared or not _is_small_file(file):
            return False
        return tree.repositories.source.repo.path_is_ignored(path)

    return list(filter(is_lacking, paths)) if tree.clone else []


def _explain(
    checked: Checked,
    outcome: CommandOutcome,
    commands: SnapshotCommands,
    tree: SnapshotTree,
    shared: Collection[str],
) -> Checked:
    def sharing(path: str) -> str:
        earlier = f"${SETTING}:" if commands.preparations.policy.toolchains.shared_files else ""
        return (
            f"Share {path!r} with `export {SETTING}={earlier}{shlex.quote(f'{tree.clone}/{path}')}`, and "
            "restart a running fleet. Agents and their models can then read it"
        )

    setup = commands.setup
    report = outcome.junit
    needed = next(iter(find_needed_files(outcome.excerpt, tree, setup.directory, shared)), "")
    nearby = _select_lacking(_nearby_paths(tree, setup.directory), tree, shared)
    dotenv = next(filter(_DOTENV.fullmatch, nearby), "")
    has_passing_tests = outcome.tests_passed or (report is not None and report.tests > len(report.failed))
    is_unexplained = not (needed or has_passing_tests or find_source_errors(outcome.excerpt))
    if is_unexplained and dotenv and _loads_dotenv(tree, shell_line(setup.check)):
        needed = dotenv
    if needed and checked.executed:  # otherwise the cause is known, such as a program in an ignored .venv
        reason = f"the check needs the ignored file {needed}, which a checkout lacks: {outcome.cause}"
        return replace(
            checked,
            executed=False,
            checks_nothing=False,
            reason=reason,
            remedy=sharing(needed),
            needs_report=False,
        )
    if not nearby:
        return checked
    names = first_names([*map(repr, nearby)], _MAX_NAMED)
    hint = f"A checkout lacks the ignored {names}. If the check needs one: {sharing(dotenv or nearby[0])}"
    return replace(checked, remedy=f"{checked.remedy}\n{hint}")


def _missing_paths(output: str, tree: SnapshotTree, directory: str) -> Iterator[str]:
    """Yield the paths that an output reports as missing, from the top of the repository."""
    for line in filter(_NO_FILE.search, error_lines(output)):
        for printed in _PATH.findall(_PLACE_OF_ERROR.sub("", line)):
            _, is_absolute, inside = printed.partition(f"/{CHECKOUT}/")
            from_root = inside if is_absolute else posixpath.join(directory, printed)
            path = posixpath.normpath(from_root)
            yield path.removeprefix(f"{tree.clone}/")


def _nearby_paths(tree: SnapshotTree, directory: str) -> Iterator[str]:
    """Yield the clone's entries in the check's folder and in the upper tracked folders, without outputs."""
    upper = sorted({posixpath.dirname(path) for path in tree.files if path.count("/") <= 2})
    for folder in dict.fromkeys((directory, *upper)):
        names = (file.name for file in matching(Path(tree.clone, folder), ["*"]))
        yield from (posixpath.join(folder, name) for name in names if not _OUTPUT.fullmatch(name))


def _loads_dotenv(tree: SnapshotTree, check: str) -> bool:
    paths = sorted((path for path in tree.files if not _NO_CODE.fullmatch(path)), key=len)[:_MAX_SEARCHED]
    contents = (tree.contents.read(tree.files[path].blob) for path in paths)
    return bool(_LOADS_DOTENV.search(check.encode())) or any(map(_LOADS_DOTENV.search, contents))


def _is_small_file(file: Path) -> bool:
    try:
        return file.is_file() and file.stat().st_size <= MAX_SHARED_BYTES
    except OSError:  # a printed name may be too long, or the worker may not read its folder
        return False
