"""Finds the ignored files of the user's clone, such as `.env`, that a failing check tries to use.

Nothing shows that a program has looked for an absent file. So the check runs once more with a blank file in
the place of each, and access times show which it has read. The files' contents never enter the sandbox.
"""

import asyncio
import contextlib
import inspect
import json
import os
import posixpath
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path

import msgspec
import pygit2

from codeconvoy.schemas.named_checks import (
    shell_line,
)
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox import read_probe
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.toolchains.shared_files import MAX_SHARED_BYTES, SETTING, place_files
from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands

MAX_CANDIDATES = 100
_MAX_FOLDER_ENTRIES = 20
"""An untracked folder with more entries holds what a tool has made, and no settings."""
_SPARE_SECONDS = 60.0
_GENERATED = re.compile(
    r"\.git|\.convoy.*|\.?venv|node_modules|target|build|dist|\.(?:tox|nox|gradle|idea|vscode|DS_Store)|"
    r".*cache_*|\.coverage.*|.*\.(?:py[co]|log|o|so|class|egg-info|tsbuildinfo)"
)


async def name_ignored_files(
    found: Checked, outcome: CommandOutcome, commands: SnapshotCommands, tree: SnapshotTree, seconds: float
) -> Checked:
    """Add to the result of a preflight which ignored files are shared, and which the failed check lacks.

    If some tests pass without these files, the others may fail for another reason, so the job continues.
    """
    reason, remedy, executed = found.reason, found.remedy, found.executed
    if shared := sorted(_shared_paths(commands, tree)):
        reason += f"\nNote: agents and their models can read {', '.join(map(repr, shared))} ({SETTING})"
    has_failed = outcome.exit_code > 0 and not (outcome.timed_out or outcome.is_overruled)
    if has_failed and (used := await find_used_files(commands, tree, seconds)):
        lack = f"the check tries to read {', '.join(map(repr, used))}, which git ignores and a checkout lacks"
        remedy, report = _sharing_remedy(commands, tree, used), outcome.junit
        if not executed:  # the output has shown a cause already
            reason, remedy = f"{reason}\nWarning: {lack}", f"{found.remedy}\n{remedy}"
        elif outcome.tests_passed or (report is not None and report.tests > len(report.failed)):
            reason += f"\nWarning: {lack}. {remedy}"
            remedy = found.remedy
        else:
            reason, executed = f"{lack}: {reason.splitlines()[0].partition(': ')[2]}", False
    return msgspec.structs.replace(found, reason=reason, remedy=remedy, executed=executed)


async def find_used_files(commands: SnapshotCommands, tree: SnapshotTree, seconds: float) -> list[str]:
    """Return the ignored files that a check reads if they exist. It runs only if there are candidates."""
    candidates = await asyncio.to_thread(_list_candidates, commands, tree)
    if not candidates:
        return []
    commands.log.note("[running the check again, to see whether it reads files that git ignores]")
    paths = {posixpath.relpath(f"/{path}", f"/{commands.setup.directory}"): path for path in candidates}
    probe = [sys.executable, "-I", "-S", "-c", inspect.getsource(read_probe)]
    silent = replace(commands, log=CommandLog()).with_setup(check_report="")
    arguments = [*probe, shell_line(commands.setup.check), str(seconds), *paths]
    outcome = await silent.run('exec "$@"', tree, seconds + _SPARE_SECONDS, arguments=arguments)
    lines = outcome.output.splitlines()
    return [path for given, path in paths.items() if json.dumps(given) in lines]


def _shared_paths(commands: SnapshotCommands, tree: SnapshotTree) -> set[str]:
    placed = place_files(commands.preparations.policy.toolchains.shared_files, tree.clone)
    return {path for path in placed if path not in tree.files}


def _list_candidates(commands: SnapshotCommands, tree: SnapshotTree) -> list[str]:
    """Return the ignored files of the clone that could be shared and are not, the outermost first."""
    if not tree.clone:
        return []
    shared = _shared_paths(commands, tree)
    repository = pygit2.Repository(tree.clone)
    untracked = (path for path in _walk(tree) if path not in shared and path.isprintable())
    return list(islice(filter(repository.path_is_ignored, untracked), MAX_CANDIDATES))


def _sharing_remedy(commands: SnapshotCommands, tree: SnapshotTree, paths: Sequence[str]) -> str:
    """Return the line that shares the files, with the warning that goes with it."""
    earlier = f"${SETTING}:" if commands.preparations.policy.toolchains.shared_files else ""
    value = shlex.quote(":".join(f"{tree.clone}/{path}" for path in paths))
    them = "it" if len(paths) == 1 else "them"
    return (
        f"Share {them} with `export {SETTING}={earlier}{value}`, and restart a running fleet. "
        f"Agents and their models can then read {them}"
    )


def _walk(tree: SnapshotTree) -> Iterator[str]:
    """Yield the small files of the clone that the snapshot lacks, folder by folder."""
    folders = [""]
    for folder in folders:
        with contextlib.suppress(OSError):  # the user has removed it, or the worker may not read it
            names = sorted(os.listdir(f"{tree.clone}/{folder}"))
            if folder and not tree.files.has_folder(folder[:-1]) and len(names) > _MAX_FOLDER_ENTRIES:
                continue
            for name in names:
                path, file = folder + name, Path(tree.clone, folder, name)
                if path in tree.files or (_GENERATED.fullmatch(name) and not tree.files.has_folder(path)):
                    continue
                if file.is_dir() and not file.is_symlink():
                    folders.append(f"{path}/")
                elif file.is_file() and file.stat().st_size <= MAX_SHARED_BYTES:
                    yield path
