"""Finds the identifiers that some edits have renamed, so that lines can be compared without those renames."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set

from codeconvoy.workers.merge.edits.balance import Balance, TextChange

_NAME = re.compile(rb"((?<![\w\x80-\xff])[A-Za-z_\x80-\xff][\w\x80-\xff]*)")
MIN_RENAMED_LINES = 3
"""A name that is replaced in fewer lines may be a fix of those, as when `True` becomes `False`."""
_MAX_LINE_BYTES = 500
"""Longer lines are data or minified code, and their cost grows with the square of their names."""

type Renames = Mapping[bytes, bytes]
"""The new names, by the old ones."""


def find_renamed_names(changes: Sequence[TextChange], older: Set[bytes], *, is_own: bool) -> Renames:
    """Return the identifiers that `changes` rename, as a mapping from the old name to the new one.

    A name counts as renamed if three lines differ only in that name. If the changes are the agent's own
    (`is_own`), one line is enough, provided that the new name was unused or the old one has lost most uses.

    Only the lines in `older`, which the agent had from its start, are considered. A newer line proves
    nothing: `import a` may replace `import b` because two agents have each added one.
    """
    balance = Balance(changes)
    removed = _index_by_template(line for line in balance.removed.elements() if line in older)
    if not removed:
        return {}
    added = _index_by_template(balance.added.elements())
    votes = Counter[tuple[bytes, bytes]]()
    for template, old_names in removed.items():
        new_names = added.get(template, [])
        if len(set(old_names)) == len(set(new_names)):
            successors = dict(zip(dict.fromkeys(old_names), dict.fromkeys(new_names), strict=True))
            votes.update((old, successors[old]) for old in old_names)
    before = count_names(change.before for change in changes)
    after = count_names(change.after for change in changes)
    return {
        old: new
        for (old, new), lines in reversed(votes.most_common())
        if lines >= MIN_RENAMED_LINES or (is_own and (has_mostly_gone(old, before, after) or not before[new]))
    }


def has_mostly_gone(name: bytes, before: Counter[bytes], after: Counter[bytes]) -> bool:
    """Return whether a name occurs less than half as often after an edit. `count_names` gives the counts."""
    return 2 * after[name] < before[name]


def rename(text: bytes, renames: Renames) -> bytes:
    if not renames:
        return text
    return _NAME.sub(lambda name: renames.get(name[0], name[0]), text)


def rename_change(change: TextChange, renames: Renames) -> TextChange:
    return TextChange(change.path, rename(change.before, renames), rename(change.after, renames))


def _index_by_template(lines: Iterable[bytes]) -> Mapping[bytes, list[bytes]]:
    """Return names by the rest of their line: `f(a)` has `f` under `_(a)`, and `a` under `f(_)`."""
    names = defaultdict(list)
    for line in lines:
        parts = _NAME.split(line) if len(line) <= _MAX_LINE_BYTES else []
        for name in dict.fromkeys(parts[1::2]):
            if name != line:
                names[b"".join(b"\0" if part == name else part for part in parts)].append(name)
    return names


def count_names(texts: Iterable[bytes]) -> Counter[bytes]:
    return Counter(name for text in texts for name in _NAME.findall(text))
