"""Parses JUnit XML reports, and names their tests as their tools expect them on a command line.

The format has no standard. Only `testcase` elements count: the totals in the attributes are wrong after
Surefire's reruns. A report is untrusted, so it is parsed as a stream, without a tree and without entities.
"""

import re
from collections.abc import Container, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal
from xml.parsers import expat

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.text.file_limits import MAX_DEPTH

type Result = Literal["passed", "failed", "skipped"]

MAX_NAME_CHARS = 1_000
"""The maximum length of a test's name. A longer name is cut, and ends in its hash."""
MAX_TESTS = 1_000_000
INCOMPLETE = "(incomplete)"
"""The name of a failed case for a group of tests that did not build, or did not run to its end."""
_CONTROL = re.compile(rb"[\x01-\x08\x0b\x0c\x0e-\x1f]|&#(?:27|x1[bB]);")
"""XML forbids these characters, but reporters copy them from coloured output."""
_COULD_NOT_RUN = re.compile(
    "Unable to find|Required Files Missing|Fixture dependency failed|Missing Configuration|Failed to"
)
"""Matches the messages of tests that CTest counts as failed, but reports as `skipped`."""
_SCRIPT_FILE = re.compile(r"\S+\.[cm]?[jt]s")
"""Matches the name under which `node --test` reports a file that it can't load."""
_COMMAND = "command"
_ONE_CASE_A_TEST = ("pytest", "jest", "vitest")
"""Tools that write no `testcase` for a retry. Two cases of one name are two tests."""


@dataclass(frozen=True, slots=True)
class ReportedTest:
    """A `testcase`. Its group and name identify it across runs."""

    group: str
    """The class, package or file of the test."""
    name: str
    tool: str = field(default="", compare=False)
    """The tool that wrote the report; empty if it needs no special treatment."""
    report: str = field(default="", compare=False)
    """The path of the report."""
    project: str = ""
    """The folder of its project, if the check has several. They may have tests of the same name."""

    @classmethod
    def of_command(cls, name: str) -> ReportedTest:
        return cls("check", name, _COMMAND)

    def __str__(self) -> str:
        name = self.name if self.group in ("", self.name) else f"{self.group}::{self.name}"
        if self.project:
            return f"{self.project}/{name}"
        return name

    @property
    def is_module(self) -> bool:
        """Whether the case represents a whole file or package, as it does if that can't be loaded."""
        match self.tool:
            case "pytest":
                return not self.group
            case "jest" | "vitest":
                return self.group == self.name
            case "gotestsum":
                return self.name == "TestMain"
        is_node_file = self.group == "test" and _SCRIPT_FILE.fullmatch(self.name) is not None
        return is_node_file or self.name in ("", INCOMPLETE, "initializationError")  # the last: JUnit

    def may_hide(self, test: ReportedTest) -> bool:
        """Return whether this entry stands for a whole module or run that `test` belongs to.

        If such an entry fails, as when the module can't be imported, `test` is missing from the report.
        """
        if self.project != test.project:
            return False
        if self.name == INCOMPLETE:
            # unittest names a module that it can't import by only one part of the dotted name.
            return not self.group or f".{self.group}." in f".{test.group}."
        # For an unknown tool, a group may be more than a module: `node --test` has one for all files.
        return bool(self.tool) and self.is_module and self.group == test.group


@dataclass(frozen=True, slots=True)
class FailedCase:
    """A `testcase` with a failure or an error. Reporters fill in different fields."""

    test: ReportedTest
    suite: str
    file: str
    line: int
    message: str
    text: list[str] = field(default_factory=list)
    """The pieces of the failure's content, such as a traceback."""


@dataclass(frozen=True, slots=True)
class JunitReport:
    """The tests of one run of a command. Each is in one of `passed`, `failed` and `skipped`."""

    passed: frozenset[ReportedTest] = frozenset()
    failed: frozenset[ReportedTest] = frozenset()
    skipped: frozenset[ReportedTest] = frozenset()
    retried: frozenset[ReportedTest] = frozenset()
    """The failed tests whose last attempt has passed."""
    problem: str = ""
    """Why there is no usable report; empty if there is one."""
    is_absent: bool = False
    """The problem is that no file was written."""
    cases: Sequence[FailedCase] = field(default=(), compare=False)
    """The texts of the failures. An outcome keeps only their shortened form."""

    @classmethod
    def of(cls, results: Sequence[tuple[ReportedTest, Result]], cases: Sequence[FailedCase]) -> JunitReport:
        """Build a report from (test, result) pairs. Of a test's several results, failed beats passed.

        A test counts as skipped only if it has no other result.
        """
        failed = frozenset(test for test, result in results if result == "failed")
        passed = frozenset(test for test, result in results if result == "passed") - failed
        return cls(passed, failed, frozenset(test for test, _ in results) - failed - passed, cases=cases)

    @property
    def tests(self) -> int:
        """The number of tests that were not skipped."""
        return len(self.passed) + len(self.failed)

    def accepting_retries(self) -> JunitReport:
        """Return this report with the tests that failed and then passed on a retry counted as passed.

        Use it if the test runner has exited with 0, and so has accepted these retries itself.
        """
        return JunitReport(
            self.passed | self.retried, self.failed - self.retried, self.skipped, problem=self.problem
        )


def combine(reports: Sequence[JunitReport]) -> JunitReport:
    """Merge the reports of one run into one. For a test in several, failed beats passed beats skipped."""
    failed = frozenset(test for report in reports for test in report.failed)
    passed = frozenset(test for report in reports for test in report.passed) - failed
    skipped = frozenset(test for report in reports for test in report.skipped) - failed - passed
    retried = failed - {test for report in reports for test in report.failed - report.retried}
    cases = [case for report in reports for case in report.cases]
    return JunitReport(passed, failed, skipped, retried, cases=cases)


def parse_report(content: bytes, path: str = "", project: str = "") -> JunitReport:
    """Parse one JUnit XML file into its passed, failed and skipped tests.

    Raises:
        InvalidReport: with the reason.
    """
    return _parse(content, path, project).report()


def parse_failures(content: bytes) -> list[FailedCase]:
    """Return the failed cases of one file, with what it records about each.

    Raises:
        InvalidReport: with the reason.
    """
    return _parse(content, "").failures


def _parse(content: bytes, path: str, project: str = "") -> _Cases:
    cases = _Cases(path, project)
    parser = expat.ParserCreate()
    parser.StartElementHandler = cases.start
    parser.EndElementHandler = cases.end
    parser.CharacterDataHandler = cases.take_text
    parser.buffer_text = True
    parser.StartDoctypeDeclHandler = _refuse_doctype
    try:
        parser.Parse(_CONTROL.sub(b" ", content).lstrip(), True)
    except (expat.ExpatError, LookupError, ValueError) as error:  # the last two: an unknown encoding
        raise InvalidReport(f"it is not well-formed XML: {error!s:.200}") from error
    return cases


def _refuse_doctype(*declaration: object) -> None:
    raise InvalidReport("it has a DOCTYPE")


@dataclass(slots=True)
class _Cases:
    """Collects the `testcase` elements of a JUnit report from the XML parser's events."""

    path: str
    project: str
    failures: list[FailedCase] = field(default_factory=list)
    _ended: list[tuple[ReportedTest, Result]] = field(default_factory=list)
    _open: list[str] = field(default_factory=list)
    _suite: str = ""
    _tool: str = ""
    _case: ReportedTest = ReportedTest("", "")
    _attributes: dict[str, str] = field(default_factory=dict)
    _result: Result = "passed"

    def start(self, tag: str, attributes: dict[str, str]) -> None:
        if not self._open and tag not in ("testsuites", "testsuite"):
            raise InvalidReport(f"its root is {tag[:50]!r}, not testsuites or testsuite")
        if len(self._open) == MAX_DEPTH:
            raise InvalidReport(f"it is nested more than {MAX_DEPTH} levels deep")
        self._tool = self._tool or _tool_of(tag, attributes)
        if tag == "testsuite":
            self._suite = shorten_name(attributes.get("name", ""))
        elif tag == "testcase":
            self._case = self._identify(attributes)
            self._attributes = attributes
            self._result = "skipped" if attributes.get("status") in ("disabled", "notrun") else "passed"
        elif tag == "skipped" and self._open[-1] == "testcase" and self._result != "failed":
            is_failure = self._result == "skipped" and _COULD_NOT_RUN.match(attributes.get("message", ""))
            self._result = "failed" if is_failure else "skipped"
        elif tag in ("failure", "error") and self._open[-1] == "testcase":
            self._fail(attributes.get("message", ""))
        self._open.append(tag)

    def _fail(self, message: str) -> None:
        self._result = "failed"
        line = self._attributes.get("line", "")
        number = int(line) if re.fullmatch(r"[0-9]{1,9}", line) else 0
        file = self._attributes.get("file", "")
        self.failures.append(FailedCase(self._case, self._suite, file, number, message[:MAX_NAME_CHARS]))

    def take_text(self, text: str) -> None:
        if self._open[-2:] in (["testcase", "failure"], ["testcase", "error"]):
            self.failures[-1].text.append(text)

    def end(self, tag: str) -> None:
        self._open.pop()
        if tag == "testcase":
            self._ended.append((self._case, self._result))
            if len(self._ended) > MAX_TESTS:
                raise InvalidReport(f"it has more than {MAX_TESTS:,} tests")

    def report(self) -> JunitReport:
        last = dict(self._ended)
        report = JunitReport.of(self._ended, self.failures)
        mended = (test for test in report.failed if last[test] == "passed")
        return replace(
            report, retried=frozenset(test for test in mended if test.tool not in _ONE_CASE_A_TEST)
        )

    def _identify(self, attributes: dict[str, str]) -> ReportedTest:
        name, group, file = (shorten_name(attributes.get(key, "")) for key in ("name", "classname", "file"))
        if self._tool == "jest":  # its classname repeats the name
            group = file
        elif not group and self._tool != "pytest":  # a Go package that does not build has no classname
            group = self._suite
        return ReportedTest(group, name, self._tool, self.path, self.project)


def _tool_of(tag: str, attributes: dict[str, str]) -> str:
    match tag, attributes.get("name", ""):
        case "testsuites" | "testsuite", "pytest" | "pytest tests" | "jest tests" | "vitest tests" as name:
            return name.removesuffix(" tests")
        case "property", "go.version":
            return "gotestsum"
        case "testsuite", _ if "surefire" in attributes.get("xsi:noNamespaceSchemaLocation", ""):
            return "surefire"
    return ""


def shorten_name(name: str) -> str:
    if len(name) <= MAX_NAME_CHARS:
        return name
    return f"{name[:MAX_NAME_CHARS]}…{sha256(name.encode())[:12]}"


def argument_for(test: ReportedTest, files: Container[str]) -> str:
    """Return the argument that makes a tool run a test again; empty if there is no safe one.

    `files` are the paths of the tree on which the test failed, from the folder in which the tool starts.
    """
    argument = _argument(test, files)
    # A tool would read `-x` as an option, and pytest `@x` as a file of options.
    if len(argument) > MAX_NAME_CHARS or argument.startswith(("-", "@")):
        return ""
    return argument


def _argument(test: ReportedTest, files: Container[str]) -> str:
    if test.name == INCOMPLETE:
        return ""
    match test.tool:
        case "pytest":
            return _node_id(test, files)
        case "go" | "gotestsum":
            return test.name.partition("/")[0]
        case "jest" | "vitest" | "surefire":
            return test.group
    if test.tool == _COMMAND:
        return ""
    return test.name


def _node_id(test: ReportedTest, files: Container[str]) -> str:
    """Undo pytest's mangling, which joins folders, module and classes by dots. Empty: no such module."""
    # A module that can't be imported has only a name.
    parts = [*test.group.split("."), test.name] if test.group else test.name.split(".")
    for length in range(len(parts), 0, -1):
        if (path := "/".join(parts[:length]) + ".py") in files:
            return "::".join((path, *parts[length:]))
    return ""
