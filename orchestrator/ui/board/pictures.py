"""Serves the versions of a picture that a diff shows."""

from aiohttp import web

from codeconvoy.orchestrator.ui.board.visit import NotFound, Visit
from codeconvoy.orchestrator.views.history.history import with_contents
from codeconvoy.schemas.attachments import picture_format_of

PICTURE_ROUTE = "/workspaces/{workspace}/pictures/{blob}/{path:.+}"
_REMEDY = "Open the file on the result branch"


async def read_picture(visit: Visit) -> web.Response:
    """Return the version of a file whose blob id begins as in the URL.

    Raises:
        NotFound: the file has no such version, or it is no picture.
    """
    visit.session.check_broker()
    workspace = visit.given["workspace"]
    path = visit.given["path"]
    versions = await visit.fleet.workspaces().versions(workspace, path)
    wanted = [file for file in versions if file.entry and file.entry.blob.startswith(visit.given["blob"])]
    if not wanted:
        raise NotFound("picture", f"{path!r} has no such version", _REMEDY)
    (file,) = await with_contents(visit.fleet, workspace, wanted[-1:])
    # The content decides: an agent chooses the name, and HTML or SVG could hold a script.
    if not (picture_format := picture_format_of(file.content or b"")):
        raise NotFound("picture", f"{path!r} is not a PNG, JPEG, GIF or WebP file", _REMEDY)
    return web.Response(body=file.content, content_type=f"image/{picture_format}")
