"""Runs the project's application on the files of a result, so that a reviewer can try it.

Such a run is a preview. A board has at most one for each result, and they stop with the board.
"""

import asyncio
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from codeconvoy.orchestrator.actions.preview.application import Application, StartCommand, read_application
from codeconvoy.orchestrator.fleet.addresses import is_deployed
from codeconvoy.orchestrator.ui.board.fleet_access import FleetAccess, scoped
from codeconvoy.orchestrator.ui.board.listening import BoardOptions, listen_for_preview
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput, ConvoyError

if TYPE_CHECKING:
    from codeconvoy.orchestrator.actions.preview.running import AppPreview


@dataclass(frozen=True, slots=True)
class ShownPreview:
    """What a result's page shows of its preview: the running application, and its start command."""

    started: AppPreview | None
    key: str = ""
    """The start command of convoy.toml."""
    typed: str = ""
    problem: str = ""
    """Why the start command can't be read."""


class Previews:
    """Starts and stops the previews of one board."""

    def __init__(self, options: BoardOptions, access: FleetAccess) -> None:
        self._options = options
        self._access = access
        self._started: dict[tuple[str, ...], tuple[AppPreview, asyncio.Task[None]]] = {}
        self._lock = asyncio.Lock()

    @classmethod
    def if_offered(cls, options: BoardOptions, access: FleetAccess) -> Previews | None:
        if options.is_personal and not options.is_read_only and not is_deployed(options.settings):
            return cls(options, access)
        return None

    def show(self, inbox: BranchInbox, changes: JobChanges) -> ShownPreview | None:
        """Return a result's running preview, if any, and its start command, for the result's page.

        Return None if no preview runs and none can be started. This does blocking IO, so call it in a thread.
        """
        started, _ = self._started.get(_identify(inbox), (None, None))
        try:
            command = StartCommand.for_result(self._options.settings, changes)
        except BadInput as error:
            return ShownPreview(started, problem=error.reason) if started else None
        try:
            return ShownPreview(started, command.read_key(), command.read_typed())
        except BadInput as error:
            return ShownPreview(started, problem=str(error))

    async def start(self, inbox: BranchInbox, share: str = "") -> None:
        """Start the application on a result's files, after stopping that result's earlier preview.

        The git-ignored files that the user has shared with the earlier preview stay shared. `share` adds one
        more, such as `.env`, which must be a file that the earlier preview has lacked.
        """
        from codeconvoy.orchestrator.actions.preview.running import AppPreview  # needs Linux

        settings = self._options.settings
        job_id = inbox.result_job.job_id
        application = await self._read(job_id)
        async with self._lock:
            earlier, _ = self._started.get(_identify(inbox), (None, None))
            files = _choose_files(earlier, share)
            await self.stop(inbox)
            listener = listen_for_preview(settings)
            preview = AppPreview(settings, listener, on_use=self._options.on_use, own_files=files)
            task = asyncio.create_task(self._follow(preview, application, job_id))
            self._started[_identify(inbox)] = preview, task

    async def stop(self, inbox: BranchInbox) -> None:
        await self._stop(_identify(inbox))

    async def close(self) -> None:
        await asyncio.gather(*map(self._stop, self._started))

    async def _stop(self, name: tuple[str, ...]) -> None:
        if name in self._started:
            _, task = self._started.pop(name)
            task.cancel()
            await asyncio.wait([task])

    async def _read(self, job_id: str) -> Application:
        async with self._access.session() as session, scoped(session.fleet) as fleet:
            return await read_application(fleet, self._options.settings, job_id)

    async def _follow(self, preview: AppPreview, application: Application, job_id: str) -> None:
        try:
            await preview.follow(application, partial(self._read, job_id), outlasts_end=True)
        except ConvoyError as error:
            preview.failure = str(error)
        except Exception as error:  # noqa: BLE001 - nobody awaits this task, so only the page can report it
            preview.failure = f"The preview has failed with {error!r}"


def _choose_files(earlier: AppPreview | None, share: str) -> list[str]:
    files = list(earlier.own_files) if earlier else []
    if not share:
        return files
    if earlier is None or share not in earlier.needs.files:
        raise BadInput("share", f"the application does not lack {share!r}", "Reload the page")
    return [*files, f"{earlier.needs.clone}/{share}"]


def _identify(inbox: BranchInbox) -> tuple[str, ...]:
    return inbox.repository, inbox.branch, inbox.owner
