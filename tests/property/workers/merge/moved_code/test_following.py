"""No edit is lost or doubled by following moved code.

The oracle knows no diff. A project is a list of definitions for each file: the mover changes those lists, and
the editor the definitions. The right merge is the mover's lists with the editor's definitions.
"""

from collections import Counter
from random import Random
from textwrap import indent

import pytest

from tests.support.extended import rotated
from tests.support.samples.moved_code import merge_projects
from tests.support.seeds import seeds

COMMON = ("return None", "count += 1", "log(count)")
"""Lines that many definitions share, and that mislead a diff."""
PROJECTS = 10


def word(random):
    return "".join(random.choices("abcdefghijklmnopqrstuvwxyz", k=7))


def statement(random):
    return f"    {word(random)} = {word(random)}(count)"


def definition(random):
    lines = [f"def {word(random)}(count):", statement(random)]
    for _ in range(random.randrange(6)):
        lines += [""] if random.random() < 0.2 else []
        lines.append(statement(random) if random.random() < 0.6 else f"    {random.choice(COMMON)}")
    return lines


def edit(random, lines):
    at = random.choice([number for number, line in enumerate(lines) if number and line])
    return random.choice(
        [
            [*lines[:at], statement(random), *lines[at + 1 :]],
            [*lines[:at], statement(random), *lines[at:]],
            [*lines[:at], *lines[at + 1 :]] if lines[at - 1] else lines,
            [*lines, statement(random)],
            [*lines, "", statement(random)],
            [f"@{word(random)}", *lines],
            [line.replace("count", "total") for line in lines],
            [],
        ]
    )


def move(random, layout):
    moved = {path: list(names) for path, names in layout.items()}
    is_deleted = random.random() < 0.3
    targets = ["new", "indented", "crlf", "other", *([] if is_deleted else ["main"])]
    targets = random.sample(targets, random.randint(1, 3))
    for name in layout["main"]:
        if is_deleted or random.random() < 0.5:
            moved["main"].remove(name)
            names = moved.setdefault(random.choice(targets), [])
            names.insert(random.choice([len(names), random.randint(0, len(names))]), name)
    return {path: names for path, names in moved.items() if names}


def render(layout, definitions, closing):
    files = {}
    for path, names in layout.items():
        text = "\n".join("\n".join([*definitions[name], *closing, ""]) for name in names if definitions[name])
        files[path] = {"indented": indent(text, "  "), "crlf": text.replace("\n", "\r\n")}.get(path, text)
    return files


def make_case(random):
    """Return the base, the mover's side, the editor's side, and their right merge."""
    closing = random.choice([[], ["}"]])
    old = [definition(random) for _ in range(10)]
    new = [edit(random, lines) if random.random() < 0.3 else lines for lines in old]
    if random.random() < 0.15:
        new = [[line.replace("count", "total") for line in lines] for lines in old]
    layout = {"main": range(7), "other": range(7, 10)}
    moved = move(random, layout)
    case = [render(files, texts, closing) for texts in (old, new) for files in (layout, moved)]
    # A file that is equal on both sides is never merged.
    return make_case(random) if case[1].get("main") == case[2]["main"] else case


def filled_lines(files):
    return {path: [line for line in text.splitlines(True) if line.strip()] for path, text in files.items()}


def count_lines(files):
    return Counter(line.strip() for lines in filled_lines(files).values() for line in lines)


@pytest.mark.parametrize("seed", [22, 25, 162, 270, 388, 523, 701, 1283, 1286, 1552, 1649, 4482])
def test_edits_at_the_borders_of_blocks_that_once_went_astray(seed):
    *versions, expected = make_case(Random(seed))
    assert filled_lines(merge_projects(*versions)[0]) == filled_lines(expected)


@pytest.mark.parametrize("seed", rotated(seeds(100), 1))
def test_a_clean_merge_is_the_right_one(seed):
    random = Random(seed)
    outcomes = Counter()
    for _ in range(PROJECTS):
        base, *sides, expected = make_case(random)
        random.shuffle(sides)
        files, tree = merge_projects(base, *sides)
        outcomes[bool(tree.clashes)] += 1
        if not tree.clashes:
            assert count_lines(files) == count_lines(expected)
        if tree.rules and not tree.clashes:  # git alone may put a new paragraph below another definition
            assert filled_lines(files) == filled_lines(expected)
    assert outcomes[False] > outcomes[True], "most of these merges need nobody"
