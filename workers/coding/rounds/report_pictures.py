"""Stores the pictures that an agent shows in its last message, as in `![the cart](/tmp/cart.png)`."""

import re
from collections.abc import Collection, Iterable
from functools import partial
from urllib.parse import unquote

from markdown_it import MarkdownIt
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import (
    MAX_ATTACHMENT_BYTES,
    MAX_NAME_CHARS,
    MEGABYTE,
    Upload,
    without_contents,
)
from codeconvoy.schemas.parts.reports import MAX_PICTURES, AgentReport
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.tasks.run_while import retry_while_unavailable
from codeconvoy.workers.tasks.task_handler import STORE_SECONDS

_URL = re.compile(r"[A-Za-z][\w+.-]*:|//")


class ReportPictures:
    """Adds the pictures of each turn to the report of a round."""

    def __init__(self, tools: Tools, state: RoundState) -> None:
        self._state = state
        self._run = state.run
        self._tools = tools

    async def take(self, texts: Iterable[str]) -> None:
        """Store the pictures that these messages show."""
        run = self._run
        # The library has the user's own pictures.
        paths = [path for path in find_picture_paths(texts) if not path.startswith(f"{run.sandbox.library}/")]
        self._warn_of_surplus(paths[:-MAX_PICTURES])
        for path in paths[-MAX_PICTURES:]:
            await self._keep(path)

    async def _keep(self, path: str) -> None:
        run = self._run
        report = self._state.report or AgentReport()
        pictures = {one.name: one for one in report.pictures}
        try:
            picture = await run.sandbox.in_thread(self._read, path)
        except BadInput as error:
            if path not in pictures:  # otherwise it only repeats its report, and the file is gone by now
                run.warn(f"the agent's picture {path[-MAX_NAME_CHARS:]!r} is not shown: {error.reason}")
            return
        store = partial(self._tools.writer.store_attachment, picture)
        await retry_while_unavailable(store, STORE_SECONDS, "storing a picture")
        pictures.pop(picture.name, None)
        latest = without_contents((*pictures.values(), picture))
        self._warn_of_surplus([one.name for one in latest[:-MAX_PICTURES]])
        self._state.report = replace(report, pictures=latest[-MAX_PICTURES:])

    def _read(self, path: str) -> Upload:
        picture = read_shown_picture(self._run.sandbox, path, self._run.task.directory)
        if self._run.checkout.secrets.holds_secret(picture.content):
            raise BadInput("picture", "it holds a secret", "Take another one")
        return picture

    def _warn_of_surplus(self, paths: Collection[str]) -> None:
        if paths:
            names = first_names([repr(path[-MAX_NAME_CHARS:]) for path in paths], 1)
            self._run.warn(f"a report keeps its last {MAX_PICTURES} pictures, so it lacks {names}")


def find_picture_paths(texts: Iterable[str]) -> list[str]:
    """Return the local files that Markdown texts show. An image inside code is only an example."""
    parser = MarkdownIt("commonmark", {"html": False})
    # The parser takes no `file:` URL for a link.
    blocks = (block for text in texts if "![" in text for block in parser.parse(text.replace("file://", "")))
    images = (token for block in blocks for token in block.children or () if token.type == "image")
    paths = dict.fromkeys(unquote(str(image.attrs["src"])) for image in images)
    return [path for path in paths if path and not _URL.match(path)]


def read_shown_picture(sandbox: Sandbox, path: str, directory: str) -> Upload:
    """Read a picture by the path that a program in a sandbox has named. No symlink is followed.

    Raises:
        BadInput: it is not among the sandbox's own files, is no picture, or is too large.
    """
    place = sandbox.locate(path, directory)
    content = None
    if place is not None and "\0" not in place:
        with Directory(sandbox.root) as root:
            content = root.read(place, MAX_ATTACHMENT_BYTES + 1)
    if content is None:
        raise BadInput("picture", "the agent's checkout, home and /tmp have no such file", "Save it there")
    picture = Upload.of(path, content)
    if not picture.picture_format:
        raise BadInput("picture", "it is not a PNG, JPEG, GIF or WebP file", "Convert it")
    if picture.size > MAX_ATTACHMENT_BYTES:
        raise BadInput("picture", f"it has more than {MAX_ATTACHMENT_BYTES // MEGABYTE} MB", "Scale it down")
    return picture
