"""Handles the forms that start and stop a preview: the project's application, run on a result."""

import asyncio

from codeconvoy.orchestrator.actions.preview.application import StartCommand
from codeconvoy.orchestrator.ui.board.actions import ActionResult
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages.result import ShownResult, read_result
from codeconvoy.orchestrator.ui.board.previews import Previews
from codeconvoy.orchestrator.ui.board.urls import result_url
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.schemas.errors import BadInput


async def start_preview(visit: Visit, form: Form) -> ActionResult:
    previews, result = await _find_result(visit)
    if form.has("command"):
        command = await asyncio.to_thread(StartCommand.for_result, visit.options.settings, result.parts[-1])
        command.save_typed(form.text("command"))
    await previews.start(result.inbox, form.text("share"))
    return ActionResult("Starting the application.", result_url(result.latest.job_id))


async def stop_preview(visit: Visit, form: Form) -> ActionResult:
    previews, result = await _find_result(visit)
    await previews.stop(result.inbox)
    return ActionResult("The application is stopped.", result_url(result.latest.job_id))


async def _find_result(visit: Visit) -> tuple[Previews, ShownResult]:
    if visit.previews is None:
        reason = "only your own board of a local fleet runs applications"
        raise BadInput("board", reason, "Run `convoy open` in your clone")
    if (result := await read_result(visit, await visit.job())) is None:
        raise BadInput("job", "it has no result", "Choose a job that has changed files")
    return visit.previews, result
