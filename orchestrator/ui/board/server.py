"""The board's HTTP server: its routes, and the answer to each request.

The URL of a view serves the page, and with `Accept: text/event-stream` its updates.
"""

import asyncio
import logging
import os
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler

from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.ui.board import actions
from codeconvoy.orchestrator.ui.board.actions import Action
from codeconvoy.orchestrator.ui.board.display_text import displayed
from codeconvoy.orchestrator.ui.board.fleet_access import FleetAccess, scoped
from codeconvoy.orchestrator.ui.board.forms import read_form
from codeconvoy.orchestrator.ui.board.guard import HEADERS, Guard
from codeconvoy.orchestrator.ui.board.listening import BoardOptions
from codeconvoy.orchestrator.ui.board.live import LivePage, Rendered, describe
from codeconvoy.orchestrator.ui.board.pages import (
    change,
    conflict,
    file,
    group,
    job,
    new_job,
    overview,
    result,
    task,
)
from codeconvoy.orchestrator.ui.board.pictures import (
    ATTACHED_ROUTE,
    PICTURE_ROUTE,
    read_attached_picture,
    read_picture,
)
from codeconvoy.orchestrator.ui.board.preview_actions import start_preview, stop_preview
from codeconvoy.orchestrator.ui.board.previews import Previews
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.board.review.actions import delete_comment, save_comment, send_comments
from codeconvoy.orchestrator.ui.board.urls import Query
from codeconvoy.orchestrator.ui.board.visit import NotFound, PageView, Visit
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable

type View = Callable[[Visit], Awaitable[PageView]]

VIEWS: Mapping[str, View] = {
    "/": overview.show,
    "/new": new_job.show,
    "/results/{job}": result.show,
    "/r/{job}": result.show,
    "/jobs/{job}": job.show,
    "/jobs/{job}/group": group.show,
    "/jobs/{job}/tasks/{task}": task.show,
    "/workspaces/{workspace}/changes/{change}": change.show,
    "/workspaces/{workspace}/conflicts/{task}": conflict.show,
    "/workspaces/{workspace}/files/{path:.+}": file.show,
}
ACTIONS: Mapping[str, Action] = {
    "/new": actions.start_job,
    "/results/{job}/apply": actions.apply_result,
    "/results/{job}/preview": start_preview,
    "/results/{job}/preview/stop": stop_preview,
    "/jobs/{job}/cancel": actions.cancel_job,
    "/jobs/{job}/retry": actions.retry_job,
    "/jobs/{job}/update": actions.update_result,
    "/jobs/{job}/comments": save_comment,
    "/jobs/{job}/comments/delete": delete_comment,
    "/jobs/{job}/comments/send": send_comments,
    "/jobs/{job}/rule": actions.give_rule,
    "/jobs/{job}/pilot": actions.accept_pilot,
    "/jobs/{job}/plan": actions.start_plan,
    "/jobs/{job}/group/approve": actions.approve_group,
    "/jobs/{job}/apply": actions.apply_job,
    "/jobs/{job}/pull-request": actions.open_pull_request,
    "/jobs/{job}/undo": actions.undo_job,
    "/jobs/{job}/tasks/{task}/message": actions.send_message,
    "/jobs/{job}/tasks/{task}/cancel": actions.stop_task,
    "/jobs/{job}/tasks/{task}/drop": actions.drop_goal,
    "/jobs/{job}/tasks/{task}/restore": actions.restore_goal,
    "/jobs/{job}/tasks/{task}/apply": actions.apply_goal,
    "/jobs/{job}/tasks/{task}/adapt": actions.adapt_goal,
    "/jobs/{job}/tasks/{task}/retry": actions.continue_task,
    "/jobs/{job}/tasks/{task}/vote": actions.vote,
    "/jobs/{job}/tasks/{task}/rescue": actions.rescue_draft,
    "/workspaces/{workspace}/conflicts/{task}": actions.resolve_conflict,
}
MAX_REQUEST_BYTES = 32 * 2**20
RENDER_SECONDS = 30.0
STOP_SECONDS = 10.0
"""The time limit for open pages to get their last update, and for actions to end."""
logger = logging.getLogger(__name__)


async def serve(options: BoardOptions, stop: asyncio.Event) -> None:
    board = _Board(options, stop)
    # No access log: the first URL holds the token.
    runner = web.AppRunner(board.application(), access_log=None, shutdown_timeout=STOP_SECONDS)
    await runner.setup()
    try:
        await web.SockSite(runner, options.listener).start()
        await stop.wait()
    finally:
        await runner.cleanup()
        if board.previews is not None:
            await board.previews.close()
        await board.access.close()


class _Board:
    def __init__(self, options: BoardOptions, stop: asyncio.Event) -> None:
        self._options = options
        self._stop = stop
        self._guard = Guard(options)
        self.access = FleetAccess(options.settings)
        self.previews = Previews.if_offered(options, self.access)
        self._renderer = Renderer(find_redactor(os.environ), is_read_only=options.is_read_only)

    def application(self) -> web.Application:
        app = web.Application(middlewares=[self._admit], client_max_size=MAX_REQUEST_BYTES)
        app.on_response_prepare.append(_add_headers)
        app.router.add_get("/livez", _report_alive)
        app.router.add_get("/in-use", _report_alive)
        app.router.add_static("/static", Path(__file__).with_name("static"))
        app.router.add_get(PICTURE_ROUTE, partial(self._show_picture, read_picture))
        app.router.add_get(ATTACHED_ROUTE, partial(self._show_picture, read_attached_picture))
        for path, view in VIEWS.items():
            app.router.add_get(path, partial(self._show, view))
        for path, action in ACTIONS.items():
            app.router.add_post(path, partial(self._act, action))
        return app

    @web.middleware
    async def _admit(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if request.path == "/livez":
            return await handler(request)
        if refusal := self._guard.refusal_of(request):
            return web.Response(status=403, text=f"{refusal}.\n")
        if request.method == "GET" and self._guard.is_token(request.query.get("token", "")):
            return self._guard.sign_in(request)
        if not (request.path.startswith("/static/") or self._guard.is_signed_in(request)):
            view = PageView("sign_in.html", "Sign in", {"is_wrong": "token" in request.query})
            return _html(self._renderer.page(view, is_live=False), 401)
        # A forgotten tab reconnects its stream by itself.
        if self._guard.is_signed_in(request) and not _wants_stream(request):
            self._options.on_use()
        try:
            return await handler(request)
        except web.HTTPNotFound:
            missing = NotFound("URL", "there is no such page", "The overview leads to all pages")
            return _html(self._renderer.page(_error_view(missing), is_live=False), 404)

    @asynccontextmanager
    async def _visit(self, request: web.Request) -> AsyncIterator[Visit]:
        """Yield the fleet for one request. An unexpected error is logged, and raised as a ConvoyError."""
        try:
            async with self.access.session() as session, scoped(session.fleet) as fleet:
                self._renderer.redact = fleet.redact
                parameters = {**request.query, **request.match_info}
                query = Query(dict(request.query))
                reviewer = self._guard.reviewer_of(request)
                offsets = await session.offsets()
                yield Visit(
                    self._options, session, fleet, offsets, parameters, query, reviewer, self.previews
                )
        except ConvoyError:
            raise
        except Exception as error:
            # Beside a fleet, no log handler removes secrets.
            trace = self._renderer.redact(traceback.format_exc())
            logger.error("the board has failed at %s %s\n%s", request.method, request.rel_url.raw_path, trace)
            raise ConvoyError(f"the board has failed with {type(error).__name__}. See its log") from error

    async def _render(self, view: View, request: web.Request) -> Rendered:
        offsets = None
        try:
            async with asyncio.timeout(RENDER_SECONDS), self._visit(request) as visit:
                offsets = visit.offsets
                return Rendered(await view(visit), offsets)
        except TimeoutError:
            slow = Unavailable("fleet", f"no answer within {RENDER_SECONDS:.0f} s", "See `convoy doctor`")
            return Rendered(_error_view(slow), None, slow)
        except ConvoyError as error:
            return Rendered(_error_view(error), offsets, error)

    async def _show(self, view: View, request: web.Request) -> web.StreamResponse:
        render = partial(self._render, view, request)
        if _wants_stream(request):
            return await LivePage(request, render, self._renderer, self.access).stream(self._stop)
        rendered = await render()
        problem = describe(rendered.error) if isinstance(rendered.error, Unavailable) else ""
        return _html(self._renderer.page(rendered.view, problem=problem), _status_of(rendered.error))

    async def _show_picture(
        self, read: Callable[[Visit], Awaitable[web.Response]], request: web.Request
    ) -> web.Response:
        try:
            async with asyncio.timeout(RENDER_SECONDS), self._visit(request) as visit:
                return await read(visit)
        except ConvoyError as error:
            message = displayed(describe(error), self._renderer.redact)
            return web.Response(status=_status_of(error), text=message)

    async def _act(self, action: Action, request: web.Request) -> web.Response:
        """Run an action. The page's script gets JSON; a plain form is redirected."""
        wants_json = request.headers.get("Accept") == "application/json"
        try:
            form = await read_form(request)
            # A fleet that only lingers could stop meanwhile, and may lack the workers that publish.
            control = JobControl(self._options.settings, self._options.on_note)
            async with control.reserved(writes=True), self._visit(request) as visit:
                visit.session.check_broker()
                done = await action(visit, form)
        except ConvoyError as error:
            if wants_json:
                message = displayed(describe(error), self._renderer.redact)
                return web.json_response({"message": message}, status=_status_of(error))
            refused = PageView("error.html", "Not done", {"heading": "Not done", "text": describe(error)})
            return _html(self._renderer.page(refused, is_live=False), _status_of(error))
        if not wants_json:
            return web.Response(status=303, headers={"Location": done.url})
        message = displayed(done.message, self._renderer.redact)
        url = done.url if done.leaves_page else ""
        return web.json_response({"message": message, "url": url, "is_warning": done.is_warning})


def _wants_stream(request: web.Request) -> bool:
    return request.headers.get("Accept") == "text/event-stream"


def _error_view(error: ConvoyError) -> PageView:
    if isinstance(error, Unavailable):
        heading = "Waiting for the fleet"
        text = "This page appears as soon as the fleet answers."
    else:
        heading = "Not found" if isinstance(error, NotFound) else "This can't be shown"
        text = describe(error)
    return PageView("error.html", heading, {"heading": heading, "text": text})


def _status_of(error: ConvoyError | None) -> int:
    kinds = ((NotFound, 404), (BadInput, 400), (Unavailable, 503), (ConvoyError, 500))
    return next((status for kind, status in kinds if isinstance(error, kind)), 200)


def _html(page: str, status: int) -> web.Response:
    return web.Response(text=page, status=status, content_type="text/html")


async def _report_alive(request: web.Request) -> web.Response:
    return web.Response(text="ok\n")


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update({**HEADERS, "Server": "codeconvoy"})
    if request.path.startswith("/static/"):  # a browser keeps these, and asks whether they have changed
        response.headers["Cache-Control"] = "no-cache"
