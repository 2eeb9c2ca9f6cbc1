"""Serves pictures: the versions that a diff shows, and those that users and agents have attached."""

from aiohttp import web

from codeconvoy.orchestrator.ui.board.review.pending import PendingComments
from codeconvoy.orchestrator.ui.board.visit import NotFound, Visit
from codeconvoy.orchestrator.views.history.history import with_contents
from codeconvoy.schemas.parts.attachments import Attachment, picture_format_of
from codeconvoy.workers.runtime.projection.task_records import read_attachment

PICTURE_ROUTE = "/workspaces/{workspace}/pictures/{blob}/{path:.+}"
ATTACHED_ROUTE = "/pictures/{sha256:[0-9a-f]{64}}"
_REMEDY = "Open the file on the result branch"


async def read_picture(visit: Visit) -> web.Response:
    """Respond with an image file of a workspace, in the version whose blob id the URL abbreviates.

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
    return _as_picture(file.content or b"", path, _REMEDY)


async def read_attached_picture(visit: Visit) -> web.Response:
    """Respond with the attached image whose SHA-256 is in the URL.

    Raises:
        NotFound: it is not stored, or it is no picture.
    """
    file = Attachment(name="", sha256=visit.given["sha256"], size=0)
    content = PendingComments(visit).find_content(file)
    if content is None:
        visit.session.check_broker()
        content = await read_attachment(visit.fleet.records(), file)
    if content is None:
        raise NotFound("picture", "it has expired, or was forgotten", "Ask its sender for a new one")
    return _as_picture(content, file.sha256, "Ask its sender for the file")


def _as_picture(content: bytes, name: str, remedy: str) -> web.Response:
    # The content decides: an agent chooses the name, and HTML or SVG could hold a script.
    if not (picture_format := picture_format_of(content)):
        raise NotFound("picture", f"{name!r} is not a PNG, JPEG, GIF or WebP file", remedy)
    return web.Response(body=content, content_type=f"image/{picture_format}")
