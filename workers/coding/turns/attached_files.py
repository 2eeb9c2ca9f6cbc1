"""Brings a task's attachments into its agent's sandbox: read-only, and outside the checkout."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from codeconvoy.schemas.parts.attachments import MEGABYTE, Attachment
from codeconvoy.workers.coding.wording.attachment_list import attachment_list
from codeconvoy.workers.presets.presets import Picture
from codeconvoy.workers.runtime.projection.protocol import Records
from codeconvoy.workers.runtime.projection.task_records import read_attachment
from codeconvoy.workers.sandbox.sandbox import Sandbox

MAX_SHOWN_BYTES = 15 * MEGABYTE
"""A message holds no further picture beyond this size, since vendors limit a request to about twice that."""


@dataclass(slots=True)
class AttachedFiles:
    """The attachments in one sandbox."""

    records: Records
    sandbox: Sandbox
    warn: Callable[[str], None]
    _paths: dict[Attachment, str] = field(default_factory=dict)
    """The path of each file in the sandbox; empty if its content has expired."""
    _pictures: dict[Attachment, Picture] = field(default_factory=dict)
    _unshown: list[Picture] = field(default_factory=list)

    async def install(self, attachments: Iterable[Attachment]) -> None:
        """Write the files that the sandbox lacks. Raises `Unavailable` if the log can't be read now."""
        for file in attachments:
            if file not in self._paths:
                self._paths[file] = await self._write(file)

    async def _write(self, file: Attachment) -> str:
        content = await read_attachment(self.records, file)
        if content is None:
            self.warn(
                f"the attachment {file.name!r} is no longer stored. Send it with `convoy tell --attach`"
            )
            return ""
        name = f"attachments/{file.unique_name}"
        path = await self.sandbox.in_thread(self.sandbox.add_to_library, name, content)
        if file.picture_format:
            self._pictures[file] = Picture(path, f"image/{file.picture_format}", content)
        return path

    def describe(self, attachments: Iterable[Attachment]) -> str:
        return attachment_list({file: self._paths[file] for file in attachments})

    def show(self, attachments: Iterable[Attachment]) -> None:
        """Put the pictures among these files into the agent's next message."""
        self._unshown += (self._pictures[file] for file in attachments if file in self._pictures)

    def take_pictures(self) -> list[Picture]:
        """Empty the queue of pictures for the agent's next message, and return up to `MAX_SHOWN_BYTES`.

        The agent can open the other pictures by their paths.
        """
        taken: list[Picture] = []
        size = 0
        for picture in dict.fromkeys(self._unshown):
            size += len(picture.content)
            if size <= MAX_SHOWN_BYTES or not taken:
                taken.append(picture)
        self._unshown.clear()
        return taken
