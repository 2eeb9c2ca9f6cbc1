"""Reports which commands of a check are running, so that screens can show that beside a goal."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS

type Report = Callable[[tuple[str, ...]], Awaitable[None]]


class RunningCommands:
    """The labels of the commands that run now, such as `prepare` or the name of a check."""

    def __init__(self, report: Report | None = None) -> None:
        """`report` is called when a command starts, and when one ends while others go on."""
        self._report = report
        self._labels: list[str] = []

    @property
    def labels(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(self._labels))

    @asynccontextmanager
    async def showing(self, label: str) -> AsyncIterator[None]:
        self._labels.append(label := label.strip().partition("\n")[0][:MAX_CAUSE_CHARS])
        try:
            await self._changed()
            yield
        finally:
            self._labels.remove(label)
        await self._changed()

    async def _changed(self) -> None:
        if self._report is not None and self._labels:
            await self._report(self.labels)
