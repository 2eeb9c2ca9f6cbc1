"""Which failures of a change on a red head are its own."""

import pytest

from codeconvoy.workers.checks.regressions import find_regressions
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest


def report(results):
    """`+a::x` has passed, `-a::x` has failed, `?a::x` was skipped, and `-a` is a broken module."""
    tests = [(word[0], *word[1:].rpartition("::")[::2]) for word in results.split()]
    return JunitReport(
        *(frozenset(ReportedTest(*test, "pytest") for sign, *test in tests if sign == one) for one in "+-?")
    )


@pytest.mark.parametrize(
    ("head", "change", "blamed"),
    [
        pytest.param("-a", "+a::x -a::y", "", id="an import is mended"),
        pytest.param("-a", "+a::x -a::y -b::z", "", id="no module had run"),
        pytest.param("-a::x", "+a::x -a::y", "", id="the check stops at its first failure"),
        pytest.param("-a::x +a::y", "-b::x +b::y", "", id="a failing test moves"),
        pytest.param("-a +c::x", "-b +c::x", "", id="a broken module moves"),
        pytest.param("-a::x ?a::y", "-a::x -a::y", "", id="a skipped test runs"),
        pytest.param("-a::x +a::y", "-a::x", "", id="a test is deleted"),
        pytest.param("-a::x +a::y", "+a::x -a::y", "a::y", id="one is mended and one broken"),
        pytest.param("-a::x", "-a::x -a::new", "a::new", id="a failing test is added"),
        pytest.param("-a::x +a::y", "-b::x -b::y", "b::y", id="a test breaks as it moves"),
        pytest.param("-a::x +b::y", "-b", "b", id="a module stops loading"),
        pytest.param("-a::x", "-a", "a", id="a failing module stops loading"),
        pytest.param("-a +b::y +b::z", "+a::x -b", "b", id="one module is mended and one broken"),
        pytest.param("-a +b::y", "+a::x +a::z -b", "b", id="the mended module has more tests"),
        pytest.param("-a +b::y", "+a::x +c::y -d", "", id="a test moves, and a module is revealed"),
    ],
)
def test_only_what_was_better_on_the_head_counts(head, change, blamed):
    assert find_regressions(report(head), report(change), (), may_reveal=True).names == set(blamed.split())


def test_a_file_that_node_no_longer_loads_is_not_excused():
    def of_node(passed, failed):
        return JunitReport(*(frozenset({ReportedTest("test", name)}) for name in (passed, failed)))

    found = find_regressions(of_node("adds", "a.test.js"), of_node("sorts", "b.test.js"), (), may_reveal=True)
    assert found.names == {"test::b.test.js"}


def surefire(module, name):
    return ReportedTest(f"shop.{name}", "adds", "surefire", f"{module}/target/reports/TEST-shop.{name}.xml")


@pytest.mark.parametrize(
    ("remaining", "deleted", "is_lost"),
    [
        ([], [], True),
        ([], ["b/src/main/java/shop/Cart.java"], True),
        ([], ["README.md"], True),
        ([], ["b/src/test/java/shop/CartTest.java"], False),
        ([], ["b/pom.xml"], False),
        ([surefire("b", "BasketTest")], [], False),
        ([surefire("c", "CartTest")], [], False),
    ],
)
def test_a_report_may_vanish_only_with_its_tests(remaining, deleted, is_lost):
    old = frozenset([surefire("a", "OldTest")])
    head = JunitReport(frozenset([surefire("b", "CartTest")]), old)
    found = find_regressions(head, JunitReport(frozenset(remaining), old), deleted, may_reveal=True)
    assert found.lost == ({"shop.CartTest::adds"} if is_lost else set())
