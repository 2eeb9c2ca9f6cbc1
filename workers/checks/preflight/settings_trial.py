"""Tries proposed check settings: the check must pass from scratch, and fail if a bug is planted."""

import asyncio
import posixpath
import time
from contextlib import suppress
from dataclasses import dataclass, replace

import msgspec

from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job_spec import TEST_GLOBS
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.checks.preflight.preflight import explain_preflight, refuse_watcher
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

TRIAL_SECONDS = 600.0
"""The limit of the check, which is also its default limit after an agent's turn."""
_PATHS_SHOWN = 10


class PlantedBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An edit that makes the project's code wrong."""

    file: str
    old: str
    new: str

    def plant(self, tree: SnapshotTree, directory: str) -> SnapshotTree:
        """Return the tree with the bug. Raise `BadInput` unless it fits one place outside the tests."""
        path = posixpath.normpath(posixpath.join(directory, self.file))
        if path not in tree.files:
            remedy = "Give its path from your starting folder"
            raise BadInput("trial.bug.file", f"{self.file!r} is not a committed file", remedy)
        if matches(TEST_GLOBS, posixpath.normpath(self.file)):
            raise BadInput(
                "trial.bug.file", f"{self.file!r} belongs to the tests", "Choose code that they test"
            )
        entry = tree.files[path]
        content = tree.contents.read(entry.blob)
        if (places := content.count(self.old.encode())) != 1:
            raise BadInput("trial.bug.old", f"the file has it {places} times", "Choose text that it has once")
        broken = tree.with_file(path, content.replace(self.old.encode(), self.new.encode()))
        return broken.changed({path: msgspec.structs.replace(broken.files[path], mode=entry.mode)})


@dataclass(frozen=True, slots=True)
class TrialVerdict:
    checked: Checked
    """The run on the unchanged files."""
    fault: str = ""
    """The reason why the settings are refused; empty if they are accepted."""
    output: str = ""
    may_be_outage: bool = False
    """`prepare` has used the network, and failed."""
    is_lasting_outage: bool = False


def as_measured(setup: ProjectSetup, checked: Checked) -> ProjectSetup:
    return msgspec.structs.replace(
        setup, counts=checked.counts, seconds=checked.seconds, scratch_seconds=checked.scratch_seconds
    )


def shortfall_of(settings: ProjectSettings, checked: Checked) -> str:
    """Return why a check run on a project's unchanged files does not show that its tests work; else empty.

    For example, the check fails, runs no test, or skips most of them.
    """
    has_failed_tests = checked.counts is not None and checked.counts.failed > 0
    if checked.is_red and (checked.executed or has_failed_tests):
        return f"the check fails: {checked.cause or f'exit status {checked.exit_code}'}"
    if not checked.passed:
        return checked.reason
    if checked.counts is None and settings.services:  # such tests often skip themselves silently
        return f"no test report shows that the tests which need {', '.join(settings.services)} have run"
    if checked.counts is None:
        return ""
    if not checked.counts.passed:
        return f"the check runs no test: {checked.counts}"
    if checked.counts.skipped > checked.counts.passed:
        return f"the check skips most of its tests: {checked.counts}"
    return ""


def why_unnoticed(sound: CommandOutcome, broken: CommandOutcome) -> str:
    """Return why a check has not caught a planted bug; empty if a test that passed before now fails.

    `sound` is the run without the bug, and `broken` the run with it. A failure of a compiler or a linter is
    not enough.
    """
    if broken.has_passed:
        return "the check still passes with the planted bug, so it does not test that code"
    if broken.is_overruled:
        return (
            "the check exits with 0 although tests fail, so it would pass code that does not build or load. "
            "Keep the test runner's exit status"
        )
    if sound.junit and broken.junit and sound.junit.passed & broken.junit.failed:
        return ""
    return (
        "with the planted bug, the check fails, but its report lists none of the tests that passed before as "
        "failed. The code must still build and load, and the report must be written after a failure, too"
    )


async def try_settings(
    commands: SnapshotCommands,
    settings: ProjectSettings,
    tree: SnapshotTree,
    broken: SnapshotTree | None = None,
) -> TrialVerdict:
    """Run a project's check with proposed `settings`, and return whether they are accepted.

    The check must pass on `tree`, as in a fresh clone. If `broken`, the same tree with a planted bug, is
    given, the check must fail there. That run reuses `prepare`, as a run after an agent's turn does.
    """
    commands = commands.with_setup(**msgspec.structs.asdict(settings))
    if refusal := await asyncio.to_thread(refuse_watcher, commands.setup, tree):
        return TrialVerdict(refusal, f"{refusal.reason}. {refusal.remedy}")
    began = time.monotonic()
    from_scratch = replace(commands, is_fresh=True)
    sound = await run_check(from_scratch, tree, TRIAL_SECONDS, Reuse.NONE)
    checked = await explain_preflight(sound, commands, tree, TRIAL_SECONDS)
    checked = msgspec.structs.replace(checked, scratch_seconds=time.monotonic() - began)
    if shortfall := shortfall_of(settings, checked):
        output = sound.digest if sound.failed_prerequisite is None else ""
        return TrialVerdict(checked, shortfall, output, sound.may_be_outage, sound.is_lasting_outage)
    if broken is None:
        return TrialVerdict(checked)
    if sound.writes.created:
        paths = first_names([repr(path) for path in sound.writes.created], _PATHS_SHOWN)
        return TrialVerdict(checked, f"the check leaves files that git does not ignore: {paths}")
    # Jobs reuse this result. So the bug stays unnoticed, as it should, if the tests use an installed copy.
    with suppress(AgentError):
        await commands.prepare(tree)
    with_bug = await run_check(commands, broken, TRIAL_SECONDS, Reuse.NONE)
    return TrialVerdict(checked, why_unnoticed(sound, with_bug), with_bug.explain())
