"""Parses JUnit XML reports, and names their failed tests as their tools expect them on a command line.

The format has no standard. Only `testcase` elements count: the totals in the attributes are wrong after
Surefire's reruns. A report is untrusted, so it is parsed as a stream, without a tree and without entities.
"""

import re
from collections.abc import Container
from dataclasses import dataclass, field
from xml.parsers import expat

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.schemas.ids import sha256

MAX_DEPTH = 100
MAX_NAME_CHARS = 1_000
"""A longer name is cut, and ends in its hash."""
MAX_FAILED = 100_000
_CONTROL = re.compile(rb"[\x01-\x08\x0b\x0c\x0e-\x1f]|&#(?:27|x1[bB]);")
"""XML forbids these characters, but reporters copy them from coloured output."""


@dataclass(frozen=True, slots=True)
class FailedTest:
    """A `testcase` with a `failure` or an `error`."""

    group: str
    """The class, package or file of the test."""
    name: str
    tool: str = field(default="", compare=False)
    """The tool that wrote the report; empty if it needs no special treatment."""

    def __str__(self) -> str:
        return self.name if self.group in ("", self.name) else f"{self.group}::{self.name}"


@dataclass(frozen=True, slots=True)
class JunitReport:
    """The tests of one run of a command."""

    tests: int = 0
    """The number of tests that were not skipped."""
    failed: frozenset[FailedTest] = frozenset()
    problem: str = ""
    """Why there is no usable report; empty if there is one."""


def parse_report(content: bytes) -> JunitReport:
    """Parse one file. A test that has passed in a rerun has not failed.

    Raises:
        InvalidReport: with the reason.
    """
    cases, parser = _Cases(), expat.ParserCreate()
    parser.StartElementHandler, parser.EndElementHandler = cases.start, cases.end
    parser.StartDoctypeDeclHandler = _refuse_doctype
    try:
        parser.Parse(_CONTROL.sub(b" ", content).lstrip(), True)
    except (expat.ExpatError, LookupError, ValueError) as error:  # the last two: an unknown encoding
        raise InvalidReport(f"it is not well-formed XML: {error!s:.200}") from error
    return JunitReport(cases.tests, frozenset(cases.failed))


def _refuse_doctype(*declaration: object) -> None:
    raise InvalidReport("it has a DOCTYPE")


@dataclass(slots=True)
class _Cases:
    """Collects the test cases from the parser's events."""

    tests: int = 0
    failed: set[FailedTest] = field(default_factory=set)
    _open: list[str] = field(default_factory=list)
    _suite: str = ""
    _tool: str = ""
    _case: FailedTest = FailedTest("", "")

    def start(self, tag: str, attributes: dict[str, str]) -> None:
        if not self._open and tag not in ("testsuites", "testsuite"):
            raise InvalidReport(f"its root is {tag[:50]!r}, not testsuites or testsuite")
        if len(self._open) == MAX_DEPTH:
            raise InvalidReport(f"it is nested more than {MAX_DEPTH} levels deep")
        self._tool = self._tool or _tool_of(tag, attributes)
        if tag == "testsuite":
            self._suite = _shorten(attributes.get("name", ""))
        elif tag == "testcase":
            self.tests += 1
            self._case = self._identify(attributes)
        elif tag == "skipped" and self._open[-1] == "testcase":
            self.tests -= 1
        elif tag in ("failure", "error") and self._open[-1] == "testcase":
            self.failed.add(self._case)
            if len(self.failed) > MAX_FAILED:
                raise InvalidReport(f"it has more than {MAX_FAILED:,} failed tests")
        self._open.append(tag)

    def end(self, tag: str) -> None:
        self._open.pop()

    def _identify(self, attributes: dict[str, str]) -> FailedTest:
        name, group, file = (_shorten(attributes.get(key, "")) for key in ("name", "classname", "file"))
        if self._tool == "jest":  # its classname repeats the name
            return FailedTest(file, name, self._tool)
        # A Go package that does not build is a `TestMain` without a classname.
        return FailedTest(group if group or self._tool == "pytest" else self._suite, name, self._tool)


def _tool_of(tag: str, attributes: dict[str, str]) -> str:
    match tag, attributes.get("name", ""):
        case "testsuites" | "testsuite", "pytest" | "pytest tests" | "jest tests" | "vitest tests" as name:
            return name.removesuffix(" tests")
        case "property", "go.version":
            return "gotestsum"
        case "testsuite", _ if "surefire" in attributes.get("xsi:noNamespaceSchemaLocation", ""):
            return "surefire"
    return ""


def _shorten(name: str) -> str:
    return name if len(name) <= MAX_NAME_CHARS else f"{name[:MAX_NAME_CHARS]}…{sha256(name.encode())[:12]}"


def argument_for(test: FailedTest, files: Container[str]) -> str:
    """Return the argument that makes a tool run a test again; empty if there is no safe one.

    `files` are the paths of the tree on which the test failed, from the folder in which the tool starts.
    """
    argument = _argument(test, files)
    # A tool would read `-x` as an option, and pytest `@x` as a file of options.
    return "" if len(argument) > MAX_NAME_CHARS or argument.startswith(("-", "@")) else argument


def _argument(test: FailedTest, files: Container[str]) -> str:
    match test.tool:
        case "pytest":
            return _node_id(test, files)
        case "gotestsum":
            return test.name.partition("/")[0]
        case "jest" | "vitest" | "surefire":
            return test.group
    return test.name


def _node_id(test: FailedTest, files: Container[str]) -> str:
    """Undo pytest's mangling, which joins folders, module and classes by dots. Empty: no such module."""
    # A module that can't be imported has only a name.
    parts = [*test.group.split("."), test.name] if test.group else test.name.split(".")
    for length in range(len(parts), 0, -1):
        if (path := "/".join(parts[:length]) + ".py") in files:
            return "::".join((path, *parts[length:]))
    return ""
