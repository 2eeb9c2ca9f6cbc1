"""Runs the project's application for `convoy shell --start`, and prints the links to it."""

import asyncio
import os
import shlex
from collections.abc import Sequence
from pathlib import Path

from codeconvoy.orchestrator.actions.preview.application import Application, read_application
from codeconvoy.orchestrator.actions.preview.needs import UnmetNeeds
from codeconvoy.orchestrator.actions.preview.running import AppPreview, ReadApplication
from codeconvoy.orchestrator.fleet.addresses import is_deployed
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.board.listening import listen_for_preview
from codeconvoy.orchestrator.ui.cli.command_text import printed_log
from codeconvoy.orchestrator.ui.cli.common import stderr, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result
from codeconvoy.schemas.errors import BadInput

_NAME_BRANCH = "Name a branch: convoy shell --start --ref BRANCH"


def preview_result(settings: Settings, command: str, prepare: str | None, files: Sequence[str] = ()) -> int:
    """Run the application on the current branch's result, and return its exit code.

    It is restarted whenever the result changes. `command` and `prepare`, if given, replace those of
    convoy.toml. `files` are git-ignored files to share with the application.
    """
    if is_deployed(settings):
        raise BadInput("--start", "it follows only the results of a local fleet", _NAME_BRANCH)

    async def follow(fleet: Fleet) -> int:
        whole = await read_whole_result(fleet, Path.cwd())
        if whole.is_of_other_branch:
            raise BadInput("--start", "this branch has no result", _NAME_BRANCH)

        async def read() -> Application:
            job_id = whole.parts[-1].changes.latest.job_id
            return await read_application(fleet, settings, job_id, command, prepare)

        return await _serve(settings, read, files)

    # A mere reader may get the copy that a stopped fleet has left, which never changes.
    return with_fleet(follow, writes=True)


def preview_commit(settings: Settings, application: Application, files: Sequence[str] = ()) -> int:
    async def read() -> Application:
        return application

    return asyncio.run(_serve(settings, read, files))


async def _serve(settings: Settings, read: ReadApplication, files: Sequence[str]) -> int:
    application = await read()
    preview = AppPreview(
        settings,
        listen_for_preview(settings),
        echo=printed_log().write,
        on_link=_print_link,
        own_files=files,
        on_needs=_print_needs,
    )
    return await preview.follow(application, read, outlasts_end=False)


def _print_needs(needs: UnmetNeeds) -> None:
    paths = (os.path.relpath(Path(needs.clone, path)) for path in needs.files)
    if options := " ".join(f"--share {shlex.quote(path)}" for path in paths):
        remedy = f"Add `{options}` after --start. Unlike with CONVOY_SANDBOX_FILES, no agent or model gets it"
    else:
        remedy = "Set it in the start command, or in an ignored file that you pass with --share"
    stderr().print(plain(f"{needs.reason}.\n{remedy}."), soft_wrap=True)


def _print_link(link: str) -> None:
    stdout().print(f"Application: {link}", soft_wrap=True)
