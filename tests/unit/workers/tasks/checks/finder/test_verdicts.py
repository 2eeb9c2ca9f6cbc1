"""Which changes make a campaign's count fall."""

import pytest

from codeconvoy.schemas.problems import Problem
from codeconvoy.workers.tasks.checks.finder.census import Census
from codeconvoy.workers.tasks.checks.finder.listed_problems import ProblemList
from codeconvoy.workers.tasks.checks.finder.verdicts import ClaimedChange, all_fix_their_own, judge_change


def census(words):
    """`a1` is the problem 1 of the file a. Lines count down, so they move. `!` stops the finder early.

    `a?` is a syntax error, `a1_` is in a line that no change has written, and `&` marks a chain of tools.
    """
    found = words.replace("!", "").replace("&", "").split()
    problems = [
        Problem(word[0], len(found) - n + 100 * ("_" in word), word[1].replace("?", "invalid-syntax"))
        for n, word in enumerate(found)
    ]
    return Census(ProblemList(problems, is_partial="!" in words, may_be_chain="&" in words))


def change(claimed, paths):
    written = {(path, line) for path in paths for line in range(100)}
    return ClaimedChange(frozenset(census(claimed).counts), set(paths), written)


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        ("a1 a2 b1", "a2 b1", None),
        ("a1 a1 b1", "a1 b1", None),
        ("a1 b1", "a3 b1", None),
        ("a1 b1", "b1 a1", "fixes none of its problems"),
        ("a1 b1", "a1", "fixes none of its problems"),
        ("a1 b1", "a2 a3 b1", "fixes 1 problem, but adds 2"),
        ("a1 b1", "b1 b1 c1", "fixes 1 problem, but adds 2"),
        ("a1 b1 c1", "a9!", "stops early"),
        ("a1!", "a2 b1 c1", None),
        ("a1!", "b1 b2!", None),
        ("a1 b1!", "a2 a3 b1!", "adds 2"),
        ("a1", "b1 c1", None),  # as with `ruff check && mypy`
        ("a1", "a2 a3", "adds 2"),
        ("a1 b1!", "a2_ a3_ b1!", None),  # rustc reports no types in a file until its imports resolve
        ("a1 b1", "a2_ a3_ b1", "adds 2"),
        ("a1 a2 b1!", "a? b1!", "stops early"),
        ("a1!", "b?!", None),
        ("a1 b1 c1", "a2", "stops early"),  # a finding of ruff hides those of mypy
        ("a1 b1 c1", "", None),
        ("a1&", "a2_ a3_", None),
        ("a1&", "a2 a3", "adds 2"),
        ("a1&", "b1!", None),  # as with `ruff check && pytest -x`
        ("a1&", "a2!", "stops early"),
        ("a1 b1&", "c1!", "stops early"),
        ("a1", "b1!", "stops early"),
        ("b1", "b1", "others have fixed"),
        ("b1 c1", "b1", None),
    ],
)
def test_a_change_that_was_given_a1(before, after, reason):
    miss = judge_change(census(before), census(after), change("a1", "a"))
    assert miss is None if reason is None else reason in miss.reason
    assert bool(miss and miss.is_obsolete) == (reason == "others have fixed")


def test_without_claims_the_count_must_only_not_rise():
    assert judge_change(census("a1"), census("a1"), change("", "a")) is None
    assert judge_change(census("a1"), census("a1 a2"), change("", "a")).output == "a:1: 2"


@pytest.mark.parametrize(
    ("after", "second", "is_clear"),
    [
        ("a2", change("b1", "b"), True),
        ("a2 b1", change("b1", "b"), False),
        ("a2 b2", change("b1", "b"), False),
        ("a2", change("b1", "c"), False),  # the first may have fixed both
        ("a2 b1", change("a1", "a"), False),
    ],
)
def test_one_run_clears_a_batch_only_if_each_fix_has_a_known_author(after, second, is_clear):
    assert all_fix_their_own(census("a1 a2 b1"), census(after), [change("a1", "ab"), second]) is is_clear
