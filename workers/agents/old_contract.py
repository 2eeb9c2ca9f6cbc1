"""The names of the deprecated module `codeconvoy.workers.roles.role` that the contract no longer has."""

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.agents.contract import EarlierWork
from codeconvoy.workers.runtime.projection.protocol import SeenFile


class _Version(SeenFile):
    """A `SeenFile` that is made from the arguments of its predecessor."""

    def __init__(
        self,
        path: str,
        event_id: str,
        content: bytes | None,
        executable: bool = False,
        role: str = "",
        summary: str = "",
    ) -> None:
        mode = Mode.EXECUTABLE if executable else Mode.FILE
        entry = None if content is None else Entry(blob=blob_id(content), mode=mode)
        super().__init__(path, entry, content=content)
        vars(self).update(event_id=event_id, executable=executable, role=role, summary=summary)


Former = EarlierWork
Version = _Version
