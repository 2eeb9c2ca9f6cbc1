"""Reports of tools that write no JUnit XML, from their real output."""

from pathlib import Path

import pytest

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.workers.checks.regressions import find_regressions
from codeconvoy.workers.checks.runs.failures import find_failures
from codeconvoy.workers.checks.runs.jest_report import parse_jest_report
from codeconvoy.workers.checks.runs.junit import argument_for, combine
from codeconvoy.workers.checks.runs.printed_tests import parse_output

DATA = Path(__file__).parents[4] / "data"


def printed(tool):
    return (DATA / f"printed/{tool}.txt").read_text()


def results(report):
    kinds = {"+": report.passed, "-": report.failed, "?": report.skipped}
    return {f"{sign}{test}" for sign, some in kinds.items() for test in some}


def lost(head, change):
    return find_regressions(head, change, (), may_reveal=True).lost


def test_go():
    report = parse_output(printed("go").replace("ex.invalid/m/", ""))
    assert results(report) == {
        *("+a::TestOk", "-a::TestBad", "-a::TestBad/one_two", "+a::TestBad/fine", "?a::TestSkip"),
        *("-a::TestPanic", "-a::(incomplete)", "-b::(incomplete)"),
        *("+c::TestOk", "-c::TestExit", "-c::(incomplete)"),
    }
    arguments = {argument_for(test, ()) for test in report.failed}
    assert arguments == {"TestBad", "TestPanic", "TestExit", ""}


def test_a_failure_of_go_is_shown_with_its_own_message():
    output = printed("go")
    errors = {
        one.test and one.test.name: one.error for one in find_failures(output, parse_output(output).cases)
    }
    assert errors["TestBad/one_two"] == "a_test.go:4: boom"
    assert errors["TestPanic"].startswith("panic: todo")
    assert "undefined: x" in errors[None]


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("?   \tm\t[no test files]", set()),
        ("=== RUN   TestA\ndots--- PASS: TestA (0.00s)\nPASS\nok  \tm\t(cached)", {"+m::TestA"}),
        ("=== RUN   TestA\n--- FAIL: TestA (0.00s)\nFAIL\nFAIL\tm\t0.1s\nFAIL", {"-m::TestA"}),
        ("--- PASS: TestA (0.00s)\nFAIL\nFAIL\tm\t0.1s", {"+m::TestA", "-m::(incomplete)"}),
        ("   Doc-tests m\n\nrunning 0 tests\n\ntest result: ok. 0 passed", set()),
        (
            "     Running tests/a.rs (a-0123456789abcdef)\nerror: test failed, to",
            {"-a tests/a.rs::(incomplete)"},
        ),
        ("-" * 70 + "\nRan 0 tests in 0.000s", set()),
        ("test_a (m.A) ... ok\ntest_b (m.A) ... ", {"+m.A::test_a", "-m.A::test_b", "-(incomplete)"}),
    ],
)
def test_rare_ends(output, expected):
    assert results(parse_output(output)) == expected


@pytest.mark.parametrize("output", ["", "error: could not compile `shop`", "loaded (shop.cart)\nFAIL"])
def test_other_output_is_no_report(output):
    assert parse_output(output) is None


def test_cargo():
    assert results(parse_output(printed("cargo"))) == {
        *(f"+shop src/lib.rs::t::{name}" for name in ("ok", "noisy", "p")),
        *("-shop src/lib.rs::t::bad", "?shop src/lib.rs::t::ign"),
        *("+it tests/it.rs::a", "-it tests/it.rs::b", "-it tests/it.rs::(incomplete)"),
        *(f"+Doc-tests shop::src/lib.rs - one{number}" for number in ("", " #2", " #3")),
    }


def test_a_failure_of_cargo_counts_although_a_subprocess_has_displaced_it():
    noisy = printed("cargo").replace("t::bad ... FAILED", "t::bad ... hi\nFAILED")
    assert parse_output(noisy) == parse_output(printed("cargo"))


def test_a_doctest_keeps_its_name_when_it_moves():
    assert parse_output(printed("cargo").replace("(line ", "(line 1")) == parse_output(printed("cargo"))


def test_two_crates_may_have_targets_of_one_name():
    assert "+it tests/it.rs #2::a" in results(parse_output(printed("cargo") * 2))


def test_unittest():
    assert results(parse_output(printed("unittest"))) == {
        *(f"+tests.A::test_{name}" for name in ("ok", "noisy2", "xf")),
        *(f"-tests.A::test_{name}" for name in ("noisy", "sub", "xs")),
        *("?tests.A::test_skip", "-tests.B::(incomplete)", "?tests.C::(incomplete)", "-tests::(incomplete)"),
    }


def test_a_test_is_lost_if_an_old_crash_comes_earlier():
    head = parse_output(printed("go"))
    change = parse_output(printed("go").replace("=== RUN   TestOk\n--- PASS: TestOk (0.00s)\n", ""))
    assert change.failed == head.failed
    assert lost(head, change) == {"ex.invalid/m/c::TestOk"}


def test_a_test_may_be_deleted_unless_the_run_was_killed():
    output = "--- PASS: TestA (0.00s)\nok  \ta\t0.1s\n"
    head = parse_output(output + output.replace("\ta\t", "\tb\t") + "FAIL\tc [build failed]")
    assert not lost(head, parse_output(output + "FAIL\tc [build failed]"))
    assert lost(head, parse_output(output, was_killed=True)) == {"b::TestA"}


def test_the_tests_of_a_command_are_lost_with_its_report():
    api, cli = (parse_output(printed("cargo"), name) for name in ("api", "cli"))
    assert lost(combine([api, cli]), api) == set(map(str, cli.passed))


def test_jest():
    report = parse_jest_report((DATA / "junit/jest.json").read_bytes(), "web/.convoy-junit.xml")
    assert results(report) == {
        *("+t/a.test.js::a ok", "-t/a.test.js::a bad", "?t/a.test.js::a s", "?t/a.test.js::a t"),
        *("-t/b.test.js", "+t/c.test.js::ok", "-t/c.test.js"),
    }
    assert {argument_for(test, ()) for test in report.failed} == {f"t/{name}.test.js" for name in "abc"}
    assert "Cannot find module" in report.cases[1].text[0]


def test_half_a_surrogate_pair_does_not_spoil_the_report_of_jest():
    content = (DATA / "junit/jest.json").read_bytes().replace(b'"a ok"', rb'"a \ud83d"')
    assert "+web/t/a.test.js::a ?" in results(parse_jest_report(content))


@pytest.mark.parametrize("content", [b"{", b"{}", b'{"a":' * 100_000], ids=["cut", "other", "deep"])
def test_other_json_is_refused(content):
    with pytest.raises(InvalidReport, match="not the JSON of Jest"):
        parse_jest_report(content)


def test_a_failure_of_unittest_counts_if_a_crash_prevents_the_summary():
    assert "-m.A::test_a" in results(parse_output("test_a (m.A) ... FAIL\ntest_b (m.A) ... "))


def test_a_module_that_discovery_cannot_import_keeps_its_dotted_name():
    output = "shop.tests (unittest.loader._FailedTest.shop.tests) ... ERROR\n" + "=" * 70
    output += "\nERROR: shop.tests (unittest.loader._FailedTest.shop.tests)\n"
    output += "-" * 70 + "\nRan 1 test in 0.000s"
    assert results(parse_output(output)) == {"-shop.tests::(incomplete)"}
