import asyncio

import pytest

from codeconvoy.schemas.problems import Problem
from codeconvoy.workers.tasks.checks.finder import early_stops
from codeconvoy.workers.tasks.checks.finder.census import Census
from codeconvoy.workers.tasks.checks.finder.listed_problems import ProblemList
from tests.support.worlds.preparing import Project


def census(listed, dropped=""):
    """Each word is a problem: the name of its file, and its text."""
    kept, others = ([Problem(word[0], 1, word[1:]) for word in words.split()] for words in (listed, dropped))
    return Census(ProblemList(kept, unfiltered=kept + others))


@pytest.mark.parametrize(
    ("before", "after", "needs_proof", "stops"),
    [
        (census("a1 b1"), census("b1", "a2"), False, []),
        (census("a1 b1"), census(""), True, []),
        (census("a1 b1", "a2"), census("", "a2"), True, []),
        (census("a1 b1", "c2"), census("", "a3 c2"), True, []),
        (census("a1 b1"), census("", "a3"), True, ["3"]),
        (census("a1", "b2"), census("", "a3"), True, ["3"]),
    ],
)
def test_only_a_common_cause_may_remove_the_problems_of_other_files(before, after, needs_proof, stops):
    assert early_stops.needs_proof(before, after, {"a"}) == needs_proof
    assert [problem.text for problem in early_stops.filtered_stops(before, after, {"a"})] == stops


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
