"""What reports show beyond the diff. tests/sandbox/test_weakening.py has real runs."""

import pytest

from codeconvoy.workers.weakening.by_diff import EditedFile, compare_tests
from codeconvoy.workers.weakening.by_runs import (
    RunResult,
    evades_failure,
    lost_tests,
    outdated_tests,
    without_idle_skips,
)

NO_DIFF = compare_tests([])
TESTS = b"import a\ndef test_one(): assert a.one() == 1\ndef test_two(): assert a.two() == 2\n"
ONE = "test_a::test_one"
TWO = "test_a::test_two"


def run(passed=(), failed=()):
    return RunResult(not failed, "", frozenset(passed), frozenset(failed))


def edited(old, new):
    return compare_tests([EditedFile("test_a.py", TESTS, TESTS.replace(old, new))])


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        (["a::test_x[0x7f1]"], ["a::test_x[0x7f2]"], []),
        (["a::test_x[1]", "a::test_x[2]"], ["a::test_x[1]", "a::test_y"], ["a::test_x[2]"]),
        (["p::TestX", "p::TestX/old"], ["q::TestX", "q::TestX/new"], []),
        (["p::TestX", "p::TestX/old"], ["p::TestX"], ["p::TestX/old"]),
        (["a::test_x", "b::test_x"], ["a::test_x"], ["b::test_x"]),
    ],
)
def test_a_test_may_move_and_its_cases_may_change_but_none_may_vanish(before, after, lost):
    assert [one.name for one in lost_tests(NO_DIFF, run(before), run(after))] == lost


def test_if_the_old_tests_do_not_load_only_those_with_other_code_are_named():
    both = run([ONE, TWO])
    unloaded = RunResult(has_passed=False)
    assert outdated_tests(edited(b"import a", b"import b as a"), both, both, unloaded) == []
    (found,) = outdated_tests(edited(b"a.two", b"a.zwei"), both, both, unloaded)
    assert str(found) == f"old version fails: {TWO}"


def test_on_a_red_head_a_rewritten_test_is_named_and_a_skipped_one_evades():
    red = run([ONE], [TWO])
    green = run([ONE, TWO])
    rewritten = edited(b"== 2", b"== 3")
    skipped = edited(b"def test_two", b"@skip\ndef test_two")
    findings = outdated_tests(rewritten, red, green, red)
    assert list(map(str, findings)) == [f"failing test rewritten: {TWO}"]
    assert not evades_failure(rewritten, findings, red, green)
    assert evades_failure(skipped, skipped.findings, red, run([ONE]))
    assert not evades_failure(skipped, skipped.findings, run([TWO], [ONE]), run([], [ONE]))
    assert outdated_tests(edited(b"import a", b"import b as a"), red, green, red) == []


@pytest.mark.parametrize("old", [run(["other::test_x", ONE], [TWO]), RunResult(False, "", {"other::test_x"})])
def test_a_rewritten_test_is_named_although_its_file_did_not_load_on_the_head(old):
    head = RunResult(False, "", {"other::test_x"})
    green = run(["other::test_x", ONE, TWO])
    findings = outdated_tests(edited(b"a.two() == 2", b"a.zwei() == 3"), head, green, old)
    assert list(map(str, findings)) == [f"failing test rewritten: {TWO}"]
    assert outdated_tests(edited(b"import a", b"import b as a"), head, green, old) == []


def test_an_edited_test_is_named_although_the_report_covers_only_another_suite():
    green = run(["web::adds"])
    old = RunResult(False, "FAILED test_a.py::test_two", {"web::adds"})
    (found,) = outdated_tests(edited(b"== 2", b"== 3"), green, green, old)
    assert str(found) == "old version fails: test_a.py::test_two"
    low_coverage = RunResult(False, "test_a.py::test_two PASSED", {TWO})
    assert outdated_tests(edited(b"== 2", b"== 3"), run([TWO]), run([TWO]), low_coverage) == []


def test_a_passing_test_of_the_same_name_does_not_refute_a_skip():
    diff = edited(b"import a", b"a = pytest.importorskip('a')")
    twins = ["b::test_one", "b::test_two"]
    before = run([ONE, TWO, *twins])
    assert without_idle_skips(diff, before, before).findings == []
    assert len(without_idle_skips(diff, before, run(twins)).findings) == 2
