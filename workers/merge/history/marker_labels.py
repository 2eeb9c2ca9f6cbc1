"""Labels the markers of each conflict in an agent's file with the titles of the conflicting changes."""

from collections.abc import Mapping

from codeconvoy.schemas.proposals import BRANCH_CHANGE
from codeconvoy.workers.merge.history.file_history import History, find_writers
from codeconvoy.workers.merge.lines.markers import name_other_sides, take_other_side


def label_conflicts(
    marked: bytes, history: History | None, contents: Mapping[str, bytes], titles: Mapping[int, str]
) -> bytes:
    """Return a file with each `>>>>>>>` marker followed by the titles of the changes that wrote that side.

    `marked` is the file with conflict markers, and `history` is blamed to find the changes. `contents` has
    the versions by blob id, and `titles` has the titles by the change's number.
    """
    theirs, spans = take_other_side(marked)
    if history is None:  # nothing has landed in the file, so the conflict is from a move to this workspace
        return name_other_sides(marked, [titles[BRANCH_CHANGE]] * len(spans))
    texts = [contents.get(version.entry.blob, b"") if version.entry else b"" for version in history]
    by_index = {index: titles[file.change] for index, file in enumerate(history) if index}
    labels = [
        "; ".join(dict.fromkeys(by_index[index] for index in sorted(writers & by_index.keys())))
        for writers in find_writers([*texts, theirs], spans)
    ]
    return name_other_sides(marked, labels)
