"""Prepares the merge that restores overwritten work if either side has moved the code."""

from collections.abc import Mapping

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.merge.concurrent.balance import Balance, strip_lines
from codeconvoy.workers.merge.concurrent.fate import Trace
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork, TextChange
from codeconvoy.workers.merge.moved_code.following import follow_moves
from codeconvoy.workers.merge.sides import Sides


def follow_overwritten(work: ConcurrentWork, first: Trace) -> Mapping[str, Sides]:
    """Return the sides of the files between which code has moved; empty if none can be followed.

    `first` is the earliest change of a file that the agent has overwritten.
    """
    start = _find_remembered_version(work, first)
    numbers = {version.change for version in first.history[start + 1 :]}
    base: dict[str, Entry | None] = {}
    others: dict[str, Entry | None] = {}
    for history in work.list_histories():
        if shared := [index for index in range(1, len(history)) if history[index].change in numbers]:
            remembered = history[shared[0] - 1]
            base[remembered.path] = remembered.entry
            others[history[-1].path] = history[-1].entry
    source = first.history[start].path
    mine = base | {source: None} | {first.edited.path: first.edited.entry}
    for path in first.targets:
        base[path] = work.edits[path].before
        others[path] = work.edits[path].before
        mine[path] = work.edits[path].after
    files = {}
    for path in sorted({*mine, *others}):
        entries = [side.get(path) for side in (base, others, mine)]
        if all(map(work.is_text, entries)):
            files[path] = Sides(*(work.read(entry) if entry else None for entry in entries))
    followed = follow_moves(files)
    if source not in followed or any(map(_edits_deleted_file, followed.values())):
        return {}
    return followed


def locate_change(work: ConcurrentWork, trace: Trace) -> str:
    """Return the agent's file that has most of the lines which a change has removed or parted."""
    before = work.read(trace.history[trace.position - 1].entry)
    change = Balance([TextChange(trace.path, before, work.read(trace.version.entry))])
    lines = {line for pair in -change.pairs for line in (pair.first, pair.second)}
    texts = {path: work.read(work.edits[path].after) for path in (*trace.targets, trace.edited.path)}
    return max(texts, key=lambda path: len(lines.intersection(strip_lines(texts[path]))))


def _find_remembered_version(work: ConcurrentWork, first: Trace) -> int:
    """Return the index of the version that is closest to the agent's.

    That may be older than the one before `first`: a change whose lines have since moved out seems to be kept.
    """
    entries = (first.edited.entry, *(work.edits[path].after for path in first.targets))
    mine = b"\n".join(map(work.read, entries))

    def measure_distance(index: int) -> int:
        balance = Balance([TextChange(first.path, work.read(first.history[index].entry), mine)])
        return sum(map(abs, balance.pairs.values()))

    return min(range(first.position), key=measure_distance)


def _edits_deleted_file(sides: Sides) -> bool:
    return None in (sides.ours, sides.theirs) and len(set(sides)) == len(sides)
