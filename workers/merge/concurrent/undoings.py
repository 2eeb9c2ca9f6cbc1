"""Lists, for each file, the changes of others that an agent's edits lack."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from codeconvoy.workers.merge.concurrent.fate import Trace
from codeconvoy.workers.merge.history.file_history import FileVersion


class Undoing(NamedTuple):
    """Work of others that one of the agent's files lacks."""

    path: str
    changes: Sequence[tuple[FileVersion, FileVersion]]
    """The file before and after each change that it lacks."""
    targets: Sequence[str] = ()
    """The files to which the agent has moved code from this one."""


def list_undoings(traces: Iterable[Trace]) -> list[Undoing]:
    """Group traced changes by file."""
    files = defaultdict(list)
    for trace in traces:
        files[trace.edited.path].append(trace)
    undoings = []
    for file in files.values():
        changes = [(trace.history[trace.position - 1], trace.version) for trace in file]
        undoings.append(Undoing(file[0].path, changes, file[0].targets))
    return undoings
