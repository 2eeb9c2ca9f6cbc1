"""Decides whether an agent's edits have undone a landed change, or have only reworded the change's lines.

A change is gone if most of the lines that it added are in no file, or most of those that it removed are back.

An agent that combines two edits of a line has to rewrite the line. So a line counts as kept if the agent's
new lines have half of the words that the line introduced to the file. Words in code that the agent has
commented out don't count.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Set

from codeconvoy.workers.merge.concurrent.evidence import LineEvidence, mask_values
from codeconvoy.workers.merge.edits.balance import Balance, TextChange
from codeconvoy.workers.merge.lines.kinds import has_word
from codeconvoy.workers.merge.validation.losses import without_comments

_WORD = re.compile(rb"[\w\x80-\xff]+|[-+*/%<>=!&|^~?@]+")
_MIN_EDITED_SHARE = 2 / 3
"""An edited line keeps more of its words than this. `- Add size` shares as many with `- Add color`."""


def is_removal_undone(evidence: LineEvidence, everywhere: Balance) -> bool:
    """Return whether the agent has restored most of the lines that a landed change removed.

    `everywhere` holds the lines that the agent has added and removed in all files together.
    """
    if not evidence.brings_back:
        return _has_dropped_words(evidence)
    removed = set(filter(has_word, evidence.theirs.removed)) - evidence.carried
    if not (removed or evidence.theirs.added):  # it has only changed the order or the indentation
        return not evidence.builds_on_change
    returned = removed & evidence.mine.added.keys() & everywhere.added.keys()
    return 2 * len(returned) > len(removed)


def is_addition_lost(evidence: LineEvidence, everywhere: Balance, own_sides: Set[bytes]) -> bool:
    """Return whether the agent has removed most lines that a change wrote, without moving or rewording them.

    `everywhere` holds the lines that the agent has added and removed in all files together. `own_sides` are
    the lines from the agent's side of conflicts, which it wrote before it saw the change. So `f(a, tax=0)`
    from there is no rewording of the change's `f(a, fee=0)`. Such a line replaces a line of the change only
    if it has all of that line's new words.
    """
    written = [line for line in evidence.written if has_word(evidence.lines[line])]
    missing = (evidence.theirs.added.keys() & everywhere.removed.keys()) - evidence.carried
    shares = _measure_remains(evidence)
    reworded = _measure_remains(evidence, own_sides) if own_sides else shares
    lost = [line for line, share in shares.items() if share < 1 and reworded[line] < 1 / 2]
    return 2 * sum(1 for line in lost if evidence.lines[line].strip() in missing) > len(written)


def is_only_edited(evidence: LineEvidence) -> bool:
    """Return whether the agent has only edited the change's missing lines, so most of their words remain.

    The first line of a paragraph must keep all of its new words: two agents may write nearly the same
    function, but they give it different names.
    """
    shares = _measure_remains(evidence).items()
    return all(
        share == 1 if evidence.is_opening(line) else share > _MIN_EDITED_SHARE for line, share in shares
    )


def has_only_new_values(evidence: LineEvidence, own_sides: Set[bytes]) -> bool:
    """Return whether the agent has each of the change's missing lines, but with other numbers or digests.

    That is what running a generator again looks like, as for a lock file.
    """
    # A value from the agent's own side of a conflict was chosen, and not generated from both sides.
    added = set(map(mask_values, evidence.mine.added.keys() - own_sides))
    return all(mask_values(evidence.lines[line]) in added for line in evidence.unexplained)


def _has_dropped_words(evidence: LineEvidence) -> bool:
    """Return whether a change has only shortened lines, and the agent's edits of those have all old words."""
    before = _count_words(evidence.theirs.removed.elements())
    if not (evidence.unexplained and _count_words(evidence.theirs.added.elements()) < before):
        return False
    mine = [_count_words([text]) for text in evidence.mine.added]
    older = (_count_words([text]) for text in evidence.theirs.removed)
    return all(any(old <= new for new in mine) for old in older)


def _measure_remains(evidence: LineEvidence, ignored: Set[bytes] = frozenset()) -> Mapping[int, float]:
    """Return the share of each unexplained line's new words that the agent has, by the line's number."""
    if not evidence.unexplained:
        return {}
    older = set(_WORD.findall(evidence.change.before))
    gained = _count_words(evidence.theirs.added.elements()) - _count_words(evidence.theirs.removed.elements())
    code = Balance([_drop_comments(evidence.change)]).added
    own_code = Balance(map(_drop_comments, (evidence.edited, *evidence.targets))).added
    in_code = _count_words(own_code.keys() - ignored)
    in_text = _count_words(evidence.mine.added.keys() - ignored)
    shares = {}
    for line in evidence.unexplained:
        text = evidence.lines[line].strip()
        words = set(_WORD.findall(text))
        brought = words - older or words & gained.keys() or words
        found = in_code if text in code else in_text
        shares[line] = len(brought & found.keys()) / len(brought)
    return shares


def _count_words(lines: Iterable[bytes]) -> Counter[bytes]:
    return Counter(word for line in lines for word in _WORD.findall(line))


def _drop_comments(change: TextChange) -> TextChange:
    before, after = (without_comments(change.path, text.decode("latin-1")) for text in change[1:])
    return TextChange(change.path, before.encode("latin-1"), after.encode("latin-1"))
