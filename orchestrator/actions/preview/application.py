"""Chooses what a preview runs: the commit of a result, with the start command of its user."""

import asyncio
import posixpath
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.actions.applying.apply import find_working_tree
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, find_root
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.orchestrator.views.results.result_commit import result_commit
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.trust import USERS_COMMAND, Trust
from codeconvoy.workers.ecosystems.installed_programs import add_installed_to_path
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, find_defaults
lazy from codeconvoy.orchestrator.actions.project.local_commands import check_setup_of  # needs Linux

_OTHER_PREPARE = (
    f"The result runs with the `prepare` of its job, and not with that of your {FILE_NAME}. "
    "To use yours now, pass it to `convoy shell --start` with --prepare"
)


@dataclass(frozen=True, slots=True)
class Application:
    """One version of a project's application. A preview restarts if any field changes."""

    repository: str
    commit: str
    command: str
    setup: CheckSetup
    notes: tuple[str, ...] = ()
    """Sentences about the parts of the result that the commit lacks."""
    trust: Trust = USERS_COMMAND

    @property
    def script(self) -> str:
        """The start command as a shell line, with the programs that `prepare` has installed on its PATH.

        Such programs are looked for in the application's folder, and at the top of the repository.
        """
        top = posixpath.relpath("/", f"/{self.setup.directory}")
        extend_path = add_installed_to_path(f'"$PWD/{top}"', '"$PWD"')
        return f"{extend_path}; {self.command}"


class NothingReady(BadInput):
    """There is nothing to preview: the result has no changes, as just after `convoy apply`."""


@dataclass(frozen=True, slots=True)
class StartCommand:
    """Reads and stores the command that starts a project's application for a preview, such as `npm run dev`.

    The command comes from `start` in the convoy.toml of the user's working tree, never from a result. One
    that was typed on the board is kept in the fleet's directory. An uncommitted edit of convoy.toml would
    make git refuse each result that changes the file, and a new file would replace the settings of jobs.
    """

    data: Path
    folder: Path

    @classmethod
    def for_result(cls, settings: Settings, changes: JobChanges) -> StartCommand:
        """Return the `StartCommand` of the folder in which the result's latest job was started.

        Raise `BadInput` if the result is empty, or has no working tree on this machine.
        """
        if changes.workspace is None or changes.latest.spec is None or not changes.own:
            raise NothingReady(
                "result", "nothing is ready", "Run your branch: convoy shell --start --ref HEAD"
            )
        root = find_working_tree(changes.workspace.base, settings.cache)
        return cls(settings.data, root / changes.latest.spec.directory)

    def read_defaults(self) -> JobDefaults:
        file, defaults = find_defaults(self.folder, find_root(self.folder))
        return defaults.moved(file.parent, self.folder) if file else JobDefaults()

    def read_key(self) -> str:
        return self.read_defaults().start

    def read_typed(self) -> str:
        return self._file.read_text(encoding="utf-8") if self._file.is_file() else ""

    def require(self) -> str:
        if command := self.read_key() or self.read_typed():
            return command
        remedy = f'Add a line like start = "npm run dev" to {FILE_NAME}, or run: convoy shell --start COMMAND'
        raise BadInput("start", "the project has no start command", remedy)

    def save_typed(self, command: str) -> None:
        if not command.strip() or "\0" in command:
            raise BadInput("start", f"{command!r} is not a command", "Give one such as: npm run dev")
        try:
            self._file.write_text(command.strip(), encoding="utf-8")
        except OSError as error:
            raise BadInput("start", f"it can't be saved: {error}", f"Set it in {FILE_NAME}") from error

    @property
    def _file(self) -> Path:
        return self.data / f"start-{sha256(bytes(self.folder.resolve())).hexdigest()[:12]}.txt"


async def read_application(
    fleet: Fleet, settings: Settings, job_id: str, command: str = "", prepare: str | None = None
) -> Application:
    """Return what a preview of a job's result runs now: the result's latest commit, and the start command.

    `command` replaces the start command, and `prepare` that of the job.

    Raises:
        BadInput: nothing is ready, or there is no start command.
    """
    whole = await read_whole_result_of(fleet, await find_job(fleet.jobs(), job_id))
    *others, changes = (part.changes for part in whole.ready_parts or whole.parts)
    notes = whole.notes
    if others:
        notes += ("The result is on several branches, and only the newest one runs",)

    def read() -> Application:
        start = StartCommand.for_result(settings, changes)
        spec = changes.latest.spec
        assert changes.workspace is not None, "the result has changes"
        assert spec is not None, "the job was submitted"
        base = changes.workspace.base
        commit = result_commit(changes, open_base(base, fleet.cache)).commit
        setup = check_setup_of(spec, spec.directory)
        own_notes = notes
        if prepare is not None:
            setup = replace(setup, prepare=prepare, prepare_inputs=())
        elif (wanted := start.read_defaults().prepare) and wanted != setup.prepare:
            own_notes += (_OTHER_PREPARE,)
        trust = Trust(has_internet=spec.internet, users_commit=base.commit)
        return Application(base.repository, commit, command or start.require(), setup, own_notes, trust)

    return await asyncio.to_thread(read)
