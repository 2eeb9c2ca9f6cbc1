"""Five overlapping changes land in many orders, and each merge is handed over whole and true.

The oracle knows no diff: it writes the project anew for each set of changes. That is also how an agent
resolves its conflict.
"""

import re
from collections import Counter
from random import Random

import pytest

from codeconvoy.workers.merge.lines.markers import has_conflict, take_other_side, take_own_side
from tests.support.extended import rotated
from tests.support.seeds import seeds
from tests.support.worlds.move_world import MoveWorld

CHANGES = ("split", "rename", "cache", "helper", "limit")
KINDS = ("box", "crate", "pallet", "barrel", "sack", "tray", "drum")
ORDERS = 3
NEEDS = {"functools.": "import functools", "math.": "import math", " refuse_blank(": "def refuse_blank("}
"""What a file that uses a name has to hold."""


class Project:
    """A module, and the seeded places of the five changes."""

    def __init__(self, random):
        self.parts = {kind: random.choice(("solid", "liquid", "loose")) for kind in KINDS}
        self.keeps_module = random.random() < 0.3
        self.renamed, self.rewritten, self.dropped, self.limited = random.choices(KINDS, k=4)
        self.cached = random.sample(KINDS, 3)
        self.caller = random.choice((KINDS[0], *KINDS))
        self.below_helper = random.choice((KINDS[0], self.caller, random.choice(KINDS)))
        self.split_also = random.choice(("", "", "rewrites", "drops"))

    def write_function(self, kind, changes):
        verb = "tally" if "rename" in changes and kind == self.renamed else "count"
        is_rewritten = "split" in changes and self.split_also == "rewrites" and kind == self.rewritten
        lines = [f"def {verb}_{kind}(items):", f'    """Return how many of a {kind} are needed."""']
        if "cache" in changes and kind in self.cached:
            lines.insert(0, f"@functools.lru_cache({KINDS.index(kind) + 10})")
        if "helper" in changes and kind == self.caller:
            lines.append("    refuse_blank(items)")
        size = 99 if "limit" in changes and kind == self.limited else len(kind)
        lines.append(f"    per_{kind} = {size}")
        if is_rewritten:
            return "\n".join([*lines, f"    return -(-items // per_{kind})\n"])
        return "\n".join([*lines, f"    {kind}s = items / per_{kind}", f"    return math.ceil({kind}s)\n"])

    def write(self, changes):
        is_split = "split" in changes
        home = "stock/__init__.py" if is_split and not self.keeps_module else "stock.py"
        modules = {home: [f"MOST_ITEMS = {500 if 'limit' in changes else 100}\n"]}
        for kind in KINDS:
            folder = "" if self.keeps_module else "stock/"
            definitions = modules.setdefault(f"{folder}{self.parts[kind]}.py" if is_split else home, [])
            if "helper" in changes and kind == (self.caller if is_split else self.below_helper):
                definitions.append('def refuse_blank(amount):\n    assert amount, "nothing to pack"\n')
            if not (is_split and self.split_also == "drops" and kind == self.dropped):
                definitions.append(self.write_function(kind, changes))
        files = {}
        for path, definitions in modules.items():
            body = "\n\n".join(definitions)
            imports = "".join(f"import {name}\n" for name in ("functools", "math") if f"{name}." in body)
            files[path] = "\n\n".join(filter(None, (imports, body)))
        notes = "".join(f"A {kind} holds {len(kind)} items.\n" for kind in KINDS)
        files["sizes.txt" if "rename" in changes else "notes.txt"] = notes + "Some hold 99.\n" * (
            "limit" in changes
        )
        return files


def count_lines(files):
    """Count the lines but for imports and markers. A rename and an edit of its line may have been merged."""
    lines = (line.replace("tally_", "count_") for text in files.values() for line in text.splitlines())
    return Counter(line for line in lines if line and not line.startswith(("import ", "<<<", "===", ">>>")))


def list_definitions(files):
    """Return each definition with its file. The helper may be anywhere, as long as its caller finds it."""
    parts = ((path, part.strip()) for path, text in files.items() for part in text.split("\n\n"))
    return sorted(("" if "def refuse" in part else path, part) for path, part in parts if part)


def take_side(files, take):
    return {path: take(text.encode()).decode() for path, text in files.items()}


def assert_whole_and_true(base, others, mine, files, move):
    held = count_lines(files)
    for side in (mine, others):
        assert not count_lines(side) - count_lines(base) - held, "each new line is in the files"
    assert any("tally_" in text for text in files.values()) == any(
        "tally_" in text for text in (*mine.values(), *others.values())
    )
    assert files.keys() == (mine.keys() & others.keys()) | ((mine.keys() | others.keys()) - base.keys())
    assert {path for path, text in files.items() if has_conflict(text.encode())} <= move.conflicts.keys()
    assert move.conflicts.keys() <= files.keys()
    for take in (take_own_side, lambda content: take_other_side(content)[0]):
        assert max(count_lines(take_side(files, take)).values()) == 1, "nothing is there twice"
    for path, text in files.items():
        for use, need in NEEDS.items():
            if re.search(rf"(?m)^(?![-+]).*{re.escape(use)}", text) and need not in text:
                assert use.strip(" .(") in move.refusals.get(path, ""), "each missing import is named"
    for edit in move.stranded:
        assert files[edit.path].splitlines()[edit.line - 1] == "<<<<<<< yours"
        assert edit.path in move.conflicts


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(100), 2))
def test_five_changes_in_many_orders(tmp_path, seed):
    random = Random(seed)
    world = MoveWorld(tmp_path)
    project = Project(random)
    base = project.write(())
    for _ in range(ORDERS):
        order = random.sample(CHANGES, len(CHANGES))
        has_check = random.random() < 0.75
        for done in range(1, len(order)):
            others = project.write(order[:done])
            mine = project.write([order[done]])
            files, move = world.merge(base, others, mine, has_check=has_check)
            assert_whole_and_true(base, others, mine, files, move)
            if not move.conflicts:
                assert list_definitions(files) == list_definitions(project.write(order[: done + 1]))
