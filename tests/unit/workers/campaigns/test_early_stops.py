import asyncio

import pytest

from codeconvoy.schemas.problems import Problem
from codeconvoy.workers.campaigns import early_stops
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.listed_problems import ProblemList
from tests.support.worlds.preparing import Project


def census(listed, command="lint"):
    """Each word is a problem: the name of its file, and its text."""
    return Census(ProblemList([Problem(word[0], 1, word[1:]) for word in listed.split()], command=command))


@pytest.mark.parametrize(
    ("after", "command", "needs_proof"),
    [
        ("b1 c1", "lint || true", False),
        ("b1 c1", "lint | grep 1", True),
        ("c1", "lint", True),
        ("", "lint", True),
    ],
)
def test_a_fix_needs_proof_if_a_hidden_syntax_error_would_look_the_same(after, command, needs_proof):
    assert early_stops.needs_proof(census("a1 b1 c1"), census(after, command), {"a"}) == needs_proof


def test_only_new_syntax_errors_are_suspects(tmp_path):
    files = {"a.ts": b"f(x);", "b.py": b"x = 1", "c.py": b"def (", "d.go": b"package d", "e.json": b"{}"}
    old = Project(tmp_path, files).tree()
    edits = {"a.ts": b"function f(x: ) {}", "b.py": b" x = 1", "c.py": b"def ((", "d.go": b"package e\n"}
    edits |= {"e.json": b"{", "new.ts": b"(", "template.yaml": b"{{ if }}: [:"}
    new = old
    for path, content in edits.items():
        new = new.with_file(path, content)
    assert early_stops.broken_files(old, new, edits) == ["a.ts", "b.py", "e.json", "new.ts"]


@pytest.mark.parametrize("reports_them", [False, True])
def test_a_finder_that_reports_syntax_errors_overrules_our_parser(tmp_path, reports_them):
    tree = Project(tmp_path, {"a.py": b"future syntax"}).tree()

    async def count(probe):
        is_broken = probe.contents.read(probe.files["a.py"].blob) != b"future syntax"
        return census("a1" * (is_broken and reports_them))

    assert asyncio.run(early_stops.hides_syntax_errors(count, tree, census(""), "a.py")) != reports_them
