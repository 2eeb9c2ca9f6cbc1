"""Runs a job's hooks in a fresh checkout, as `git commit` would run them on a staged change."""

import asyncio
import os
import posixpath
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import msgspec

from codeconvoy.schemas.errors import AgentError, ServiceFailed
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.checks.blame import Blame, investigate
from codeconvoy.workers.checks.hooks.managers import CONFIGURATION, FAILED_HOOK, manager_of
from codeconvoy.workers.checks.hooks.stand_ins import (
    EXTEND_PATH,
    REPLACE_DEFINITIONS,
    absolute_programs,
    called_stand_ins,
    possible_programs,
    redirect_to_stand_ins,
    write_stand_ins,
)
from codeconvoy.workers.checks.runs.causes import shorten
from codeconvoy.workers.checks.runs.preparation import PrepareFailed, outcome_of_prepare
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.ecosystems.installed_programs import add_installed_to_path
from codeconvoy.workers.machine.relocation import note_success, suspect_worker
from codeconvoy.workers.prepared.inputs import digest, select_inputs
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange

HOOKS_STEP = "the trial of the hooks"
MAX_SAMPLES = 30
"""The most files on which the hooks are tried before a job."""
MAX_TRIALS = 5
"""The most runs in search of missing programs. A script that stops at its first error shows one in each."""
_EDITS = ".convoy-hook-edits"
"""A folder in the home, for git's raw diff of the hooks' edits and for their blobs."""
_LISTED = re.compile(rb":\d+ (\d+) [0-9a-f]+ ([0-9a-f]+) \w\0([^\0]+)\0")
_MODES = {b"100644": Mode.FILE, b"100755": Mode.EXECUTABLE, b"120000": Mode.SYMLINK}
_SCRIPT = f"""\
hook=$1 before=$2 after=$(git rev-parse HEAD) || exit
{add_installed_to_path('"$PWD"', '"$PWD/$3"')}
{EXTEND_PATH}
git checkout -q -f -B convoy/hooks && git reset -q --soft "$before" || exit
{REPLACE_DEFINITIONS}
for pass in 1 2 3; do
  staged=$(git write-tree)
  sh -c "$hook"; status=$?
  [ $status = 0 ] && break
  git add -u
  [ "$(git write-tree)" = "$staged" ] && break
done
git diff --cached --name-only --no-renames -z "$before" | git update-index -z --remove --stdin
mkdir -p ~/{_EDITS} && git diff-index --cached -z "$after" >~/{_EDITS}/list || exit
git diff-index --cached --diff-filter=d "$after" | while read -r _ _ _ blob _; do
  git cat-file blob "$blob" >~/{_EDITS}/"$blob"
done
exit $status
"""
"""Stages the change on a branch that no hook forbids. If a hook fails after it has fixed files, they are
staged and it runs again, as a person would do. At the end the staged files that hooks have edited are listed.
"""


@dataclass(frozen=True, slots=True)
class HookResult:
    refusal: str = ""
    """The hooks' output, if they refuse the change."""
    problem: str = ""
    """Why the hooks can't judge any change, in one line."""
    edits: Sequence[FileChange] = ()
    """The files that the hooks have changed, as edits of the tree before the change."""
    cause: str = ""
    """The refusal in one line."""
    may_lack_tool: bool = False
    """A program of the hooks or of an install could not start, so another worker may do better."""
    words: frozenset[str] = frozenset()
    """The possible names of programs in the output, if the hooks have refused or emptied a file."""
    missing: frozenset[str] = frozenset()
    """The programs whose stand-ins were called."""


@dataclass(frozen=True, slots=True)
class HookRunner:
    """Runs the pre-commit hooks that a job's setting `hooks` names on agents' edits, in a sandbox."""

    hooks: str
    """The job's `hooks`."""
    commands: SnapshotCommands
    seconds: float
    """The time limit of one run."""
    files: Mapping[str, bytes] = field(default_factory=dict)
    """The programs that the command needs in the checkout, and that the repository lacks."""
    require: Callable[[str], None] = lambda problem: None
    """Raises an error if no change may land without these hooks."""

    async def run(self, before: SnapshotTree, after: SnapshotTree) -> HookResult:
        """Run the pre-commit hooks on the change from `before` to `after`; return their verdict and edits.

        If the hooks also fail without the change, the result has a `problem` instead of a `refusal`.

        Raises:
            Unavailable: there is no sandbox.
        """
        changed = await self._run_first(before, after)
        missing = changed.missing
        unchanged = HookResult()
        known = [changed]

        async def refuses_change() -> bool:
            nonlocal changed
            changed = known.pop() if known else await self._run(before, after, missing)
            return bool(changed.refusal)

        async def accepts_no_change() -> bool:
            nonlocal unchanged
            problem = await self._problem_without_change(before)
            if problem and missing:
                problem = await self._problem_without_change(before, missing)
            unchanged = HookResult(problem=problem, may_lack_tool=bool(missing))
            return not problem

        blame = await investigate(refuses_change, accepts_no_change)
        if blame is Blame.BASELINE:
            return unchanged
        return changed

    async def _run_first(self, before: SnapshotTree, after: SnapshotTree) -> HookResult:
        """Run the hooks, with stand-ins for the missing programs that the change is not to blame for."""
        result = await self._run(before, after)
        paths = after.files.since(before.files)
        helped = await self._replace_missing(before, after, result)
        if not helped.missing:
            return result
        if _empties_file(result.edits):
            return helped
        if not any(map(CONFIGURATION.search, paths)):
            if helped.refusal:
                self.commands.log.note("[the hooks run again, in case a missing program is a formatter]")
                formatted = await self._run(before, after, helped.missing, as_formatters=True)
                if not formatted.refusal:
                    return formatted
            # The change itself may call the program, or the hooks may have a fallback that refuses it.
            self.commands.log.note("[the hooks run again, on the same files without the change]")
            written = [path for path in paths if path in after.files]
            control = await self._run(before, _restored(before, after, written), as_new=written)
            if control.refusal:
                return helped
        return replace(result, may_lack_tool=True)

    async def _replace_missing(
        self, before: SnapshotTree, after: SnapshotTree, result: HookResult
    ) -> HookResult:
        """Repeat a doubtful run with stand-ins. Return the same result if none of them is called."""
        for _ in range(MAX_TRIALS):
            if not result.words:
                break
            self.commands.log.note("[the hooks run again, to find out whether a program is missing]")
            trial = await self._run(before, after, result.missing | result.words)
            if trial.missing <= result.missing:
                break
            result = trial
        return result

    async def describe(self, tree: SnapshotTree) -> str:
        """Try the hooks on one file of each type, and return a line for the user on whether they run."""
        if problem := await self.find_problem(tree):
            suspect_worker(HOOKS_STEP, problem, partial(self._runs_again, tree))
            return f"Warning: {self.warning(problem)}"
        note_success(HOOKS_STEP)
        return f"Hooks: {self.hooks!r} runs on each agent's changed files"

    async def find_problem(self, tree: SnapshotTree) -> str:
        before = tree.changed(dict.fromkeys(_samples(tree.committed.keys() & tree.files.keys())))
        result = await self._replace_missing(before, tree, await self._run(before, tree))
        problem = result.problem or _describe_missing(result.missing)
        return problem or (result.refusal and await self._problem_without_change(tree))

    async def _runs_again(self, tree: SnapshotTree) -> bool:
        return not await replace(self, commands=self.commands.for_self_test()).find_problem(tree)

    def warning(self, problem: str) -> str:
        return f"the hooks can't run, so {self.hooks!r}, or a part of it, checks no change: {problem}"

    async def _problem_without_change(self, tree: SnapshotTree, stand_ins: Collection[str] = ()) -> str:
        self.commands.log.note("[the hooks run again, without any change]")
        result = await self._run(tree, tree, stand_ins)
        if result.refusal:
            return f"they fail without any change: {result.cause}"
        if result.missing:
            return ""
        return result.problem

    async def _install(self, before: SnapshotTree, after: SnapshotTree) -> Prepared | None:
        """Return the hooks' own tools. If a job can't install them, its agents don't all try again."""
        manager = manager_of(self.hooks)
        if not manager.install:
            return None
        installer = self._installer
        tree = before  # a result that is made on edits serves no other edits
        if not after.edited:
            tree = after
        elif any(matches(manager.inputs, path) for path in after.files.since(before.files)):
            return await installer.prepare(after)
        inputs = await asyncio.to_thread(select_inputs, manager.install, manager.inputs, "", tree)
        key = installer.job_id, digest(manager.install, inputs)
        return await installer.preparations.failed_installs.attempt(key, partial(self._install_or_wait, tree))

    async def _install_or_wait(self, tree: SnapshotTree) -> Prepared | None:
        """Install the tools. That may never have worked, so the job's `prepare` is the control run."""
        try:
            return await self._installer.prepare(tree)
        except PrepareFailed as failed:
            has_control = self.commands.setup.prepare and self.commands.preparations.outages
            if failed.remedy or not (failed.may_be_outage and has_control):
                raise
        await self.commands.check_index(tree)
        return await self._installer.prepare(tree)  # an outage may have ended just before the control run

    @property
    def _installer(self) -> SnapshotCommands:
        manager = manager_of(self.hooks)
        return self.commands.with_setup(prepare=manager.install, prepare_inputs=manager.inputs, directory="")

    async def passed_install(self, tree: SnapshotTree) -> str:
        """Return the command that installs the hooks' tools, if it has passed for this tree; else empty."""
        installer = self._installer
        if installer.setup.prepare and await installer.has_installed(tree):
            return installer.setup.prepare
        return ""

    async def _run(
        self,
        before: SnapshotTree,
        after: SnapshotTree,
        stand_ins: Collection[str] = (),
        as_new: Collection[str] = (),
        *,
        as_formatters: bool = False,
    ) -> HookResult:
        """Run the hooks once. The paths in `as_new` are staged even if they are unchanged."""
        commands = self.commands
        manager = manager_of(self.hooks)
        setup = commands.setup
        try:
            prepared = await commands.prepare(after)
            tools = await self._install(before, after)
        except AgentError as error:
            outcome = outcome_of_prepare(error)
            if isinstance(error, PrepareFailed) and error.may_be_outage:
                return HookResult(problem=outcome.cause)
            refusal = outcome.output
            if isinstance(error, PrepareFailed) and error.command == manager.install:
                refusal = error.describe("their installation")
            return HookResult(refusal, cause=outcome.cause, may_lack_tool=outcome.may_lack_tool)
        base = await asyncio.to_thread(before.changed(dict.fromkeys(as_new)).commit)
        try:
            async with commands.open(after, self.seconds, prepared, tools) as project:
                sandbox = project.sandbox
                await sandbox.in_thread(write_stand_ins, sandbox, stand_ins, as_formatters)
                with Directory(sandbox.checkout) as checkout:
                    for path, content in self.files.items():
                        await sandbox.in_thread(partial(checkout.write, path, content, mode=Mode.EXECUTABLE))
                command = manager.command
                if stand_ins:
                    files = await asyncio.to_thread(_read_definitions, after)
                    command = await sandbox.in_thread(
                        redirect_to_stand_ins, sandbox, stand_ins, command, files
                    )
                argv = ["/bin/sh", "-c", _SCRIPT, "sh", command, base, setup.directory]
                outcome = await project.run(argv, label=self.hooks)
                missing = await sandbox.in_thread(called_stand_ins, sandbox, stand_ins)
                # A hook may have replaced a file with the empty output of a stand-in.
                edits = [] if stand_ins else await sandbox.in_thread(_read_edits, sandbox, before)
                output = without_colours(max(outcome.output, outcome.excerpt, key=len)) or outcome.cause
                is_doubtful = _empties_file(edits) if outcome.has_passed else not outcome.timed_out
                words = frozenset[str]()
                if is_doubtful:
                    words = await self._suspect_programs(
                        project, before, output, has_passed=outcome.has_passed
                    )
        except ServiceFailed as failed:
            return HookResult(problem=failed.cause)
        result = HookResult(
            edits=edits, may_lack_tool=outcome.may_lack_tool or bool(missing), words=words, missing=missing
        )
        if outcome.has_passed:
            return replace(result, problem=_describe_missing(missing))
        failed_hooks = FAILED_HOOK.findall(output)
        cause = shorten(f"{failed_hooks[-1]} failed") if failed_hooks else outcome.cause
        return replace(result, refusal=output, cause=cause)

    async def _suspect_programs(
        self, project: ProjectSandbox, tree: SnapshotTree, output: str, *, has_passed: bool
    ) -> frozenset[str]:
        """Return the programs that a run may have lacked."""
        files = await asyncio.to_thread(_read_definitions, tree)
        definition = "\n".join((self.hooks, *files.values()))
        # A hook may ignore the status of a missing formatter, and hide its error.
        text = f"{definition}\n{output}" if has_passed else output
        named = absolute_programs(text) & absolute_programs(definition)
        absent = [path for path in named if not (await project.run(["test", "-e", path])).has_passed]
        return possible_programs(text).union(absent)


def _read_definitions(tree: SnapshotTree) -> dict[str, str]:
    """Return the text of each file that defines hooks."""
    files = tree.project_files
    return {path: os.fsdecode(files.read(path)) for path in files.paths if CONFIGURATION.search(path)}


def _empties_file(edits: Sequence[FileChange]) -> bool:
    return any(edit.content is not None and not edit.content.strip() for edit in edits)


def _describe_missing(programs: Collection[str]) -> str:
    if not programs:
        return ""
    return shorten(f"the sandbox lacks {', '.join(map(repr, sorted(programs)))}")


def _restored(before: SnapshotTree, after: SnapshotTree, written: Collection[str]) -> SnapshotTree:
    """Return `after` with the former contents of the written files. New files are empty."""
    empty = Entry(blob=blob_id(b""))
    after.contents.add(empty.blob, b"")
    return after.changed({path: before.files.get(path, empty) for path in written})


async def with_hook_trial(preflight: Checked, runner: HookRunner, tree: SnapshotTree) -> Checked:
    """Try a job's pre-commit hooks, and add a line on whether they can run to the result of its preflight.

    Nothing is tried if the job has no hooks, or if the preflight already stops the job.
    """
    if not (runner.hooks and preflight.executed):
        return preflight
    reason = f"{preflight.reason}\n{await runner.describe(tree)}"
    return msgspec.structs.replace(preflight, reason=reason, hooks_install=await runner.passed_install(tree))


def _read_edits(sandbox: Sandbox, tree: SnapshotTree) -> list[FileChange]:
    edits = []
    room = MAX_PROPOSAL_BYTES
    with Directory(sandbox.home) as home:
        for mode, blob, name in _LISTED.findall(home.read(f"{_EDITS}/list", MAX_PROPOSAL_BYTES) or b""):
            path = os.fsdecode(name)
            entry = None
            content = None
            if mode in _MODES:
                content = home.read(f"{_EDITS}/{blob.decode()}", room + 1)
                if content is None or (room := room - len(content)) < 0:
                    raise AgentError(f"the hooks' edits are over {MAX_PROPOSAL_BYTES:,} bytes, or unreadable")
                entry = Entry(blob=blob_id(content), mode=_MODES[mode])
            if not tree.why_refused(path):
                edits.append(FileChange(path, tree.files.get(path), entry, content))
    return edits


def _samples(paths: Collection[str]) -> list[str]:
    """Return one file for each of the most frequent extensions: most hooks run only for some types."""
    by_type: dict[str, list[str]] = {}
    for path in sorted(paths):
        by_type.setdefault(posixpath.splitext(path)[1] or posixpath.basename(path), []).append(path)
    return [same[-1] for same in sorted(by_type.values(), key=len, reverse=True)[:MAX_SAMPLES]]
