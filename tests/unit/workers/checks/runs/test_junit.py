"""JUnit reports of real tools, broken ones, and how a command's reports are found."""

import asyncio
import os
from pathlib import Path

import pytest

from codeconvoy.orchestrator.actions.project.local_commands import local_commands, local_tree
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.junit import argument_for, parse_report
from codeconvoy.workers.checks.runs.reported_tests import MAX_FILE_BYTES, JunitFiles
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.samples.git_repos import repository

REPORTS = Path(__file__).parents[4] / "data" / "junit"
CART = "tests/test_cart.py"


def failing(name):
    return f'<testsuite><testcase name="{name}"><failure/></testcase></testsuite>'.encode()


@pytest.mark.parametrize(
    ("tool", "failed", "arguments"),
    [
        (
            "pytest",
            [
                "tests.test_broken",
                "tests.test_cart.TestTotal::test_text[$(id); 'c']",
                "tests.test_cart::test_fails",
                "tests.test_cart::test_teardown",
            ],
            [
                "tests/test_broken.py",
                f"{CART}::TestTotal::test_text[$(id); 'c']",
                f"{CART}::test_fails",
                f"{CART}::test_teardown",
            ],
        ),
        ("jest", ["broken.test.js", "cart.test.js::cart adds (1 + 1)"], ["broken.test.js", "cart.test.js"]),
        (
            "vitest",
            ["broken.test.js", "cart.test.js::cart > adds (1 + 1)"],
            ["broken.test.js", "cart.test.js"],
        ),
        (
            "gotestsum",
            [
                f"example.com/shop/{test}"
                for test in ("broken::TestMain", "cart::TestTotal", "cart::TestTotal/two_items")
            ],
            ["TestMain", "TestTotal"],
        ),
        ("nextest", ["shop::cart::fails"], ["cart::fails"]),
        ("surefire", ["shop.CartTest::divides(int)[2]", "shop.CartTest::fails"], ["shop.CartTest"]),
    ],
)
def test_the_failed_tests_of_real_tools(tool, failed, arguments):
    report = parse_report((REPORTS / f"{tool}.xml").read_bytes())
    assert sorted(map(str, report.failed)) == failed
    assert sorted({argument_for(test, {CART, "tests/test_broken.py"}) for test in report.failed}) == arguments


@pytest.mark.parametrize(
    ("tool", "passed", "skipped", "modules"),
    [
        ("pytest", ["test_passes", "test_text[a.b]"], ["test_skipped"], ["tests.test_broken"]),
        ("jest", ["cart passes"], ["cart skipped"], ["broken.test.js"]),
        ("vitest", ["cart > passes"], ["cart > skipped"], ["broken.test.js"]),
        ("gotestsum", ["TestPasses"], ["TestSkipped"], ["TestMain"]),
        ("ctest", ["passes"], ["disabled", "skipped"], []),
    ],
)
def test_the_other_tests_of_real_tools(tool, passed, skipped, modules):
    report = parse_report((REPORTS / f"{tool}.xml").read_bytes())
    assert sorted(test.name for test in report.passed) == passed
    assert sorted(test.name for test in report.skipped) == skipped
    assert [test.name for test in report.failed if test.is_module] == modules


def test_what_ctest_could_not_run_has_failed():
    report = parse_report((REPORTS / "ctest.xml").read_bytes())
    assert sorted(map(str, report.failed)) == ["fails", "lacks_file", "lacks_fixture", "not_built"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("suite", "attempts", "status", "has_failed"),
    [
        ("shop", "fail pass", 0, False),
        ("shop", "fail pass", 1, True),
        ("shop", "pass fail", 0, True),
        ("vitest tests", "fail pass", 0, True),  # two tests of one name
    ],
)
@pytest.mark.sandbox
def test_a_retry_counts_if_the_tool_accepts_it(tmp_path, suite, attempts, status, has_failed):
    cases = (f'<testcase name="a">{"<failure/>" * (one == "fail")}</testcase>' for one in attempts.split())
    report = f'<testsuite name="{suite}">{"".join(cases)}</testsuite>'
    repo = repository(tmp_path / "repo", {"made": report.encode()})
    settings = load_settings(cache=tmp_path / "cache")
    commands = local_commands(settings, CheckSetup(check_report="r.xml"), CommandLog())
    tree = local_tree(settings, str(repo), "HEAD")
    line = f"cp made r.xml; exit {status}"
    outcome = asyncio.run(commands.run(line, tree, 60))
    assert (outcome.exit_code, len(outcome.junit.failed)) == (has_failed, has_failed)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "well-formed"),
        (failing("a")[:-5], "well-formed"),
        (b'<?xml version="1.0" encoding="none"?><testsuite/>', "well-formed"),
        (b"<project/>", "root"),
        (b'<!DOCTYPE a [<!ENTITY b "c">]><testsuite>&b;</testsuite>', "DOCTYPE"),
        (b"<testsuite>" * 101, "nested"),
    ],
)
def test_other_files_are_refused(content, reason):
    with pytest.raises(InvalidReport, match=reason):
        parse_report(content)


def test_colour_codes_do_not_spoil_a_report():
    assert len(parse_report(failing("\x1b[31m&#27;a")).failed) == 1


@pytest.mark.parametrize("name", ["--help", "@options", "", pytest.param("a" * 2_000, id="long")])
def test_an_unsafe_name_is_no_argument(name):
    assert [argument_for(test, ()) for test in parse_report(failing(name)).failed] == [""]


def test_only_regular_files_that_the_command_wrote_count(tmp_path):
    checkout = tmp_path / "checkout"
    for folder in ("a/out", "b/c/out", "../out"):
        (checkout / folder).mkdir(parents=True)
        (checkout / folder / "old.xml").write_bytes(failing("old"))
        os.utime(checkout / folder / "old.xml", (0, 0))
    files = JunitFiles(checkout, "**/out/*.xml")
    assert "no report" in files.read().problem
    (checkout / "a/out/old.xml").write_bytes(failing("rewritten"))
    (checkout / "b/c/out/new.xml").write_bytes(failing("new"))
    (checkout / "out").symlink_to(tmp_path / "out")
    (checkout / "a/out/link.xml").symlink_to(tmp_path / "out/old.xml")
    os.mkfifo(checkout / "a/out/pipe.xml")
    assert {test.name for test in files.read().failed} == {"rewritten", "new"}
    os.truncate(checkout / "a/out/old.xml", MAX_FILE_BYTES + 1)
    assert "exceed 64 MiB" in files.read().problem


@pytest.mark.extended
@pytest.mark.sandbox
@pytest.mark.parametrize("printing", ["printf '[%s]'\n", "printf '[%s]' \"$@\"; true"])
def test_names_are_arguments_and_the_report_overrules_the_exit_status(tmp_path, printing):
    repo = repository(tmp_path / "repo", {"web/made": failing("a")})
    settings = load_settings(cache=tmp_path / "cache")
    commands = local_commands(settings, CheckSetup(directory="web", check_report="../r.xml"), CommandLog())
    tree = local_tree(settings, str(repo), "HEAD")
    line = f"cp made ../r.xml; {printing}"
    names = ["$(echo x); 'y", "*"]
    outcome = asyncio.run(commands.run(line, tree, 60, arguments=names))
    assert outcome.output == "[$(echo x); 'y][*]\nexit status 0, but its report lists 'a' as failed"
    assert outcome.exit_code == 1
