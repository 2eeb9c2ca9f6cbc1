"""Random edits of one list in each language: a structural merge holds exactly what the sides have meant."""

import re
from random import Random

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural.files import merge_structure
from codeconvoy.workers.merge.structural.items import Unmergeable
from tests.support.seeds import seeds

RUNS = 60
ONCE_FAILED = (60_013, 70_055, 140_001)
"""One side deletes a member that the other moves."""
LISTS = [
    ("a.py", "class A:\n%s\n", "    # of NAME\n    def NAME(self):\n        return VALUE  # NAME", "\n\n"),
    ("a.py", "dict(\n%s\n)\n", "    NAME=VALUE,  # NAME", "\n"),
    ("a.py", "from m import %s\n", "NAME", ", "),
    ("a.ts", "export const a = { %s };\n", "NAME: VALUE", ", "),
    ("a.js", "function f() {\n%s\n}\n", "  NAME(VALUE);", "\n"),
    ("a.go", "package p\n\ntype T struct {\n%s\n}\n", "\tNAME [VALUE]int // NAME", "\n"),
    ("a.rs", "%s\n", "/// NAME\n#[inline]\nfn NAME() -> u8 {\n    VALUE\n}", "\n\n"),
    ("A.java", "class A {\n%s\n}\n", "  /** NAME */\n  int NAME = VALUE;", "\n"),
    ("a.json", "{\n%s\n}\n", '  "NAME": VALUE', ",\n"),
    ("a.toml", "[t]\n%s\n\n[u]\n", "NAME = VALUE  # NAME", "\n"),
    ("a.yaml", "a:\n%s\nb: 1\n", "  # NAME\n  NAME:\n    x: VALUE", "\n"),
    ("CHANGELOG.md", "## Unreleased\n\n%s\n\n## 1.0\n", "- NAME", "\n"),
]


def edited(random, base, side):
    """Add, delete, change and move members. Both sides may add `n99`."""
    members = list(base.items())
    for number in random.sample([side * 10, side * 10 + 1, side * 10 + 2, 99], random.randint(1, 3)):
        at = random.randrange(len(members))
        match random.choice(["add", "add", "add", "delete", "change", "move"]):
            case "add":
                members.insert(at + random.randrange(2), (f"n{number}", number))
            case "delete":
                del members[at]
            case "change" if members[at][0] in base:
                members[at] = (members[at][0], 100 + side)
            case "move":
                members.insert(random.randrange(len(members)), members.pop(at))
    return dict(members)


def rewritten_elsewhere(base, side):
    """Return the members that a side has changed, if it has also changed their order."""
    old = [name for name in side if name in base]
    if old != sorted(old):
        return {name for name in old if side[name] != base[name]}
    return set()


@pytest.mark.extended
@pytest.mark.seeded
@pytest.mark.parametrize(("path", "frame", "member", "separator"), LISTS, ids=[row[0] for row in LISTS])
def test_nothing_is_lost_doubled_or_brought_back(path, frame, member, separator):
    def written(members):
        texts = (member.replace("NAME", name).replace("VALUE", str(value)) for name, value in members.items())
        return (frame % separator.join(texts)).encode()

    def merge(*versions):
        return merge_structure(path, Sides(*map(written, versions)), is_checked_later=True).content

    base = {f"n{number}": number for number in range(6)}
    resolved = 0
    for seed in (*seeds(RUNS), *ONCE_FAILED):
        random = Random(seed)
        ours = edited(random, base, 1)
        theirs = edited(random, base, 2)
        assert merge(base, ours, base) == merge(base, base, ours) == merge(base, ours, ours) == written(ours)
        try:
            merged = merge(base, ours, theirs)
        except Unmergeable:
            continue
        resolved += 1
        kept = {name for name in ours | theirs if name not in base or (name in ours and name in theirs)}
        values = base | {
            name: n for side in (ours, theirs) for name, n in side.items() if base.get(name) != n
        }
        order = re.findall(r"n\d+", merged.decode())
        if path == "a.js":  # a statement has no name: with another text in another place, it is a new one
            kept |= set(order) & (rewritten_elsewhere(base, ours) | rewritten_elsewhere(base, theirs))
        assert set(order) == kept, (seed, ours, theirs)
        assert merged == written({name: values[name] for name in order}), (seed, ours, theirs)
    assert resolved > RUNS / 2
