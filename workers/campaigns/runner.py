"""Runs a campaign's finder in the sandbox, and remembers the problems of the latest trees.

A file that the finder rewrites counts as a problem. The finder lists nothing for that file, but its copy is
thrown away, so the file is still uncorrected on the branch.
"""

import asyncio
import os
import posixpath
import stat
from collections.abc import AsyncIterator, Hashable, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import groupby

import msgspec
from cachetools import LRUCache

from codeconvoy.schemas.errors import NotStarted, UnreadableFinder
from codeconvoy.schemas.job.campaign.accepted import split_accepted
from codeconvoy.schemas.parts.campaign_records import ACCEPTED_FILE, MAX_PROBLEMS, Finder
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.listed_problems import (
    FinderRun,
    confine_listing,
    named_reports,
    read_listing,
)
from codeconvoy.workers.campaigns.piped_tools import PipedTool, keeping_tools, read_tools
from codeconvoy.workers.campaigns.shell import (
    FOLDER,
    STATUSES,
    STDERR,
    STDOUT,
    ignores_missing_program,
    read_statuses,
    shell_script,
)
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.cores import WAIT_SHARE
from codeconvoy.workers.checks.runs.outcome import Prerequisite
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.machine.relocation import note_success, suspect_worker
from codeconvoy.workers.merge.languages.lock_files import is_lock_file
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.source_code.charset import as_utf_8

MAX_OUTPUT_BYTES = 256 * 1024**2
"""The size of a finder's output and reports together."""
MAX_LOGGED_CHARS = 64 * 1024
REMEMBERED_PROBLEMS = 3 * MAX_PROBLEMS
"""The most problems that are remembered, over all trees."""
PROBLEMS_PER_TREE = 20_000
"""Each remembered tree counts as at least this many problems, which limits the number of trees."""
_MAX_MANIFEST_BYTES = 1024**2
_NARROW = "Narrow the finder to some folders or rules, and run one campaign after the other"

_BUILD_STATE = ("go.mod", ".tsbuildinfo", ".eslintcache")
"""The endings of files that tools write as build state. Writing one does not count as a correction."""


class Finders:
    """Runs campaigns' finders, each on a fresh copy of its tree, and caches the problems by the tree's files.

    So the gate's run on a batch of proposals also answers for the head after they have landed.
    """

    def __init__(self, preparations: Preparations) -> None:
        self._preparations = preparations
        self._known = LRUCache[Hashable, Census](REMEMBERED_PROBLEMS, getsizeof=_remembered_size)

    async def count(
        self, finder: Finder, tree: SnapshotTree, seconds: float, log: CommandLog, *, is_fresh: bool = False
    ) -> Census:
        """Return the problems of a tree.

        With `is_fresh` the finder runs from scratch. Otherwise an earlier run on the same files may answer.

        Raises:
            UnreadableFinder: the problems are unknown.
            Unavailable: this worker can't run any command now.
        """
        key = msgspec.json.encode(finder), tree.files.base, frozenset(tree.files.changes.items())
        if not is_fresh and (census := self._known.get(key)) is not None:
            log.note(f"[not run again: the finder has listed {len(census):,} problems in the same files]")
            return census
        run = await self._run(finder, tree, seconds, log, is_fresh)
        log.note(last_lines(f"{run.stdout}{run.stderr}", MAX_LOGGED_CHARS).rstrip("\n"))
        census = await asyncio.to_thread(_census_of, finder, run, tree)
        self._known[key] = census
        return census

    async def _run(
        self, finder: Finder, tree: SnapshotTree, seconds: float, log: CommandLog, is_fresh: bool
    ) -> FinderRun:
        setup = CheckSetup(
            prepare=finder.prepare,
            prepare_inputs=finder.prepare_inputs,
            directory=finder.directory,
            services=finder.services,
        )
        reports = named_reports(finder.command, finder.directory, tree.files)
        written = _WrittenFiles(tree, finder.command, reports)
        wait = seconds / WAIT_SHARE
        commands = SnapshotCommands(
            self._preparations, setup, log, watching=written.collecting, is_fresh=is_fresh, max_core_wait=wait
        )
        ended = await commands.run(shell_script(finder.command, keeping_tools), tree, seconds)
        if ended.failed_prerequisite is Prerequisite.SANDBOX:
            raise NotStarted("Sandbox", f"the finder can't run: {ended.output}", ended.remedy)
        if ended.failed_prerequisite is Prerequisite.SERVICE:
            raise UnreadableFinder(ended.output, ended.remedy)
        if ended.failed_prerequisite is not None:
            raise UnreadableFinder(ended.cause)
        if ended.timed_out:
            remedy = "Give `convoy run` or `convoy retry` a longer --max-round-time"
            raise UnreadableFinder(f"it was stopped after {seconds:.0f} s", remedy)
        if written.room < 0:
            raise UnreadableFinder(f"its output exceeds {MAX_OUTPUT_BYTES >> 20} MiB", _NARROW)
        if not written.texts[FOLDER]:  # the shell has not reached the command, or its files were removed
            raise UnreadableFinder(f"its output is lost ({ended.output!r})")
        status = 0 if ended.is_overruled else ended.exit_code
        return FinderRun(
            command=finder.command,
            status=status,
            stdout=written.texts[STDOUT],
            stderr=written.texts[STDERR],
            directory=finder.directory,
            root=written.texts[FOLDER].rstrip("\n").removesuffix(finder.directory).rstrip("/"),
            reports=written.reports,
            rewritten=written.rewritten,
            pipes=read_statuses(written.texts[STATUSES]),
            lacks_program=ignores_missing_program(written.texts[STATUSES]),
            packages=written.packages,
            tools=written.tools,
        )


async def count_or_relocate(
    finders: Finders, finder: Finder, tree: SnapshotTree, seconds: float, log: CommandLog, *, is_fresh: bool
) -> Census:
    """Run a finder on a landed snapshot, and return its problems.

    If the finder fails, this worker may be at fault, so the task may be handed to another worker.
    """
    step = f"the finder on snapshot {tree.number}"
    count = partial(finders.count, finder, tree, seconds)

    async def counts_again() -> bool:
        try:
            await count(CommandLog(), is_fresh=True)
        except UnreadableFinder:
            return False
        return True

    try:
        census = await count(log, is_fresh=is_fresh)
    except UnreadableFinder as error:
        suspect_worker(step, error.reason, counts_again)
        raise
    note_success(step)
    return census


def _remembered_size(census: Census) -> int:
    size = len(census) + sum(map(len, census.dropped.values()))
    return min(max(size, PROBLEMS_PER_TREE), REMEMBERED_PROBLEMS)  # the cache refuses a larger one


@dataclass(slots=True)
class _WrittenFiles:
    """Takes a finder's output and reports out of its sandbox."""

    tree: SnapshotTree
    command: str
    report_paths: list[str]
    texts: dict[str, str] = field(
        default_factory=lambda: dict.fromkeys((FOLDER, STDOUT, STDERR, STATUSES), "")
    )
    reports: dict[str, bytes] = field(default_factory=dict)
    rewritten: list[str] = field(default_factory=list)
    packages: dict[str, str] = field(default_factory=dict)
    tools: list[PipedTool] = field(default_factory=list)
    room: int = MAX_OUTPUT_BYTES

    @asynccontextmanager
    async def collecting(self, sandbox: Sandbox) -> AsyncIterator[None]:
        yield
        await sandbox.in_thread(self._read_all, sandbox)

    def _read_all(self, sandbox: Sandbox) -> None:
        with Directory(sandbox.home) as home, Directory(sandbox.checkout) as checkout:

            def read_text(name: str) -> str:
                # A message that names the path of the checkout must be the same problem in every run.
                return sandbox.with_usual_paths(self._read(home, name)).decode(errors="replace")

            self.texts = {name: read_text(name) for name in self.texts}
            self.tools = read_tools(self.command, read_text)
            self.reports = {
                path: sandbox.with_usual_paths(content)
                for path in self.report_paths
                if (content := self._read(checkout, path))
            }
            self.packages = {
                posixpath.dirname(path): _package_name(checkout.read(path, _MAX_MANIFEST_BYTES) or b"")
                for path in self.tree.files
                if path.endswith("/package.json")
            }
            if self.texts[FOLDER]:
                with home.folder("") as folder:
                    start = os.stat(FOLDER, dir_fd=folder, follow_symlinks=False).st_mtime_ns
                self.rewritten = list(rewritten_files(checkout, self.tree, start))

    def _read(self, directory: Directory, path: str) -> bytes:
        content = directory.read(path, max(self.room, 0) + 1) or b""
        self.room -= len(content)
        return content


class _Manifest(msgspec.Struct):
    name: str = ""


def _package_name(manifest: bytes) -> str:
    try:
        return decoding.from_json(manifest, type=_Manifest).name
    except msgspec.DecodeError, UnicodeDecodeError:  # a template or a fixture, which no tool runs in
        return ""


def _census_of(finder: Finder, run: FinderRun, tree: SnapshotTree) -> Census:
    listing = read_listing(run, tree.files)
    if finder.is_confined:
        listing = confine_listing(listing, finder.directory)
    if (count := len(listing.problems)) > MAX_PROBLEMS:
        reason = f"it lists {count:,} problems, more than {MAX_PROBLEMS:,}"
        raise UnreadableFinder(reason, _NARROW)
    entry = tree.files.get(ACCEPTED_FILE)
    content = as_utf_8(tree.contents.read(entry.blob)).decode() if entry else ""
    problems, accepted = split_accepted(listing.problems, content)
    return Census(replace(listing, problems=problems), accepted)


def rewritten_files(checkout: Directory, tree: SnapshotTree, since_ns: int) -> Iterator[str]:
    """Yield the text files of a tree that were given another content in its checkout since a time."""
    for path in _touched(checkout, tree, since_ns):
        if not is_lock_file(path) and not path.endswith(_BUILD_STATE):
            old = tree.contents.read(tree.files[path].blob).replace(b"\r\n", b"\n")
            new = checkout.read(path, 2 * len(old) + 2) or b""
            if b"\0" not in old and new.replace(b"\r\n", b"\n") != old:
                yield path


def _touched(checkout: Directory, tree: SnapshotTree, since_ns: int) -> Iterator[str]:
    for parent, places in groupby(
        sorted(path.rpartition("/") for path in tree.files), lambda place: place[0]
    ):
        with suppress(OSError), checkout.folder(parent) as folder:
            for place in places:
                with suppress(FileNotFoundError):
                    status = os.stat(place[2], dir_fd=folder, follow_symlinks=False)
                    if stat.S_ISREG(status.st_mode) and status.st_mtime_ns >= since_ns:
                        yield "".join(place)
