"""Lists, for each file that an agent has edited, the other agents' changes that those edits undo."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from codeconvoy.workers.merge.concurrent.fate import Trace
from codeconvoy.workers.merge.history.file_history import FileVersion


class Undoing(NamedTuple):
    """One file in which an agent's edits undo changes of other agents, with those changes."""

    path: str
    changes: Sequence[tuple[FileVersion, FileVersion]]
    """The file before and after each change that it lacks."""
    targets: Sequence[str] = ()
    """The files to which the agent has moved code from this one."""


def list_undoings(traces: Iterable[Trace]) -> list[Undoing]:
    """Group the traces of undone changes by the agent's file, and return one `Undoing` for each file."""
    files = defaultdict(list)
    for trace in traces:
        files[trace.edited.path].append(trace)
    undoings = []
    for file in files.values():
        changes = [(trace.history[trace.position - 1], trace.version) for trace in file]
        undoings.append(Undoing(file[0].path, changes, file[0].targets))
    return undoings
