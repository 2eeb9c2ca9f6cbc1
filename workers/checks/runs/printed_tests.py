"""Reads a test report from the output of `go test -v`, `cargo test` or `unittest -v`. Pure.

These tools write no report file, and `go test -json` would replace the output that people read. Each prints
a line for every test, between whatever the tests print themselves.

A crash or a build error leaves tests without a line. The report then has a failed case `INCOMPLETE` in their
group, such as `example.com/shop/cart::(incomplete)`, so that they are not mistaken for deleted tests.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.checks.runs.causes import MAX_LINE_CHARS
from codeconvoy.workers.checks.runs.junit import INCOMPLETE, FailedCase, JunitReport, ReportedTest, Result
from codeconvoy.workers.ecosystems.project import PRINTED_REPORT

_GO_PACKAGE = re.compile(r"(ok  |FAIL|\?   )\t(\S+)(?:\t| \[)")
_GO_TEST = re.compile(r"(?:=== (RUN|CONT|NAME) +|--- (PASS|FAIL|SKIP): )(\S+)(?: \([\d.]+s\))?$")
_GO_RESULTS: dict[str, Result] = {"PASS": "passed", "FAIL": "failed", "SKIP": "skipped"}

_CARGO_TARGET = re.compile(r" +(?:Running (?:unittests )?(.+) \(.*?([\w-]+)-[0-9a-f]{16}\)|(Doc-tests \S+))$")
_CARGO_TEST = re.compile(r"test (.+?)(?: - (?:should panic|compile|compile fail))? \.\.\. (.*)")
_DOCTEST = re.compile(r"(.*?) ?\(line (\d{1,9})\)")

_UNITTEST_NAME = r"([\w.]+) \(([^\W\d][\w.]*)\)"
_UNITTEST_START = re.compile(rf"{_UNITTEST_NAME}(?: \.\.\. |$)")
_UNITTEST_FAILURE = re.compile(rf"(?:FAIL|ERROR|UNEXPECTED SUCCESS): {_UNITTEST_NAME}")
_UNITTEST_SKIP = re.compile(r"(?:^|\.\.\. )skipped ['\"]")
_UNITTEST_END = re.compile(r"Ran \d+ tests? in [\d.]+s$")


@dataclass(slots=True)
class _Group:
    """The tests of a Go package, a Cargo target or a class of unittest. Without a name: the whole run."""

    name: str = ""
    results: dict[str, Result] = field(default_factory=dict)
    texts: dict[str, list[str]] = field(default_factory=dict)
    """What each test has printed, if the tool does not repeat that below a heading."""


def parse_output(output: str, project: str = "", *, was_killed: bool = False) -> JunitReport | None:
    """Return the tests in a command's output; None if none of the three tools has got as far as its tests."""
    lines = [line[:MAX_LINE_CHARS] for line in without_colours(output).splitlines()]
    readers = {"go": _read_go, "cargo": _read_cargo, "unittest": _read_unittest}
    groups = [(tool, group) for tool, read in readers.items() for group in read(lines)]
    if not groups:
        return None
    if was_killed:
        groups.append(("", _Group("", {INCOMPLETE: "failed"})))
    results = []
    cases = []
    for tool, group in groups:
        for name, result in group.results.items():
            test = ReportedTest(group.name, name, tool, PRINTED_REPORT + project, project)
            results.append((test, result))
            if result == "failed":
                cases.append(FailedCase(test, group.name, "", 0, "", group.texts.get(name, [])))
    return JunitReport.of(results, cases)


def _read_go(lines: Sequence[str]) -> Iterator[_Group]:
    """Yield the packages. Go prints each in one piece, and its name last."""
    package = _Group()
    text: list[str] = []
    has_ended = False
    for line in lines:
        if test := _GO_TEST.search(line):  # a test's own output may lack its last newline
            _, verdict, name = test.groups()
            # A test that exits the process gets no verdict.
            package.results[name] = _GO_RESULTS[verdict] if verdict else package.results.get(name, "failed")
            text = package.texts.setdefault(name, [])
            has_ended = False
        elif summary := _GO_PACKAGE.match(line):
            package.name = summary[2]
            if summary[1] == "FAIL" and not (has_ended and "failed" in package.results.values()):
                package.results[INCOMPLETE] = "failed"
            yield package
            package, text, has_ended = _Group(), [], False
        elif line == "FAIL":
            has_ended = True
        else:
            text.append(f"{line}\n")


def _read_cargo(lines: Sequence[str]) -> Iterator[_Group]:
    """Yield the targets, such as `shop src/lib.rs`. The crates of a workspace may repeat a target's name."""
    starts = {index: target for index, line in enumerate(lines) if (target := _CARGO_TARGET.match(line))}
    seen = Counter[str]()
    for start, end in pairwise((*starts, len(lines))):
        source, binary, doctests = starts[start].groups()
        name = _numbered(doctests or f"{binary} {source}", seen)
        yield _Group(name, _without_line_numbers(_read_libtest(lines[start:end])))


def _read_libtest(lines: Sequence[str]) -> dict[str, Result]:
    results: dict[str, Result] = {}
    unclear: list[str] = []
    is_running = False
    has_ended = True
    for line in lines:
        if re.fullmatch(r"running \d+ tests?", line):
            is_running, has_ended = True, False
        elif line in ("failures:", "successes:"):  # the captured output of tests follows
            is_running = False
        elif line.startswith("test result: "):
            results |= dict.fromkeys(unclear, "passed")
            unclear, is_running, has_ended = [], False, True
        elif is_running and (test := _CARGO_TEST.search(line)):
            name, verdict = test.groups()
            results[name] = "skipped" if re.match("ignored(?:,|$)", verdict) else "failed"
            if verdict == "ok":
                results[name] = "passed"
            elif results[name] == "failed" and verdict != "FAILED":
                unclear.append(name)  # the output of a subprocess has displaced the verdict
        elif not is_running and line.strip() in unclear:  # the final list of the failed tests
            unclear.remove(line.strip())
    has_failed = any(re.match("error: (?:doc)?test failed", line) for line in lines)
    if not has_ended or (has_failed and "failed" not in results.values()):
        results[INCOMPLETE] = "failed"
    return results


def _without_line_numbers(results: dict[str, Result]) -> dict[str, Result]:
    """Number the doctests of each item instead, since any edit above a doctest changes its line."""
    doctests = {name: doctest for name in results if (doctest := _DOCTEST.fullmatch(name))}
    seen = Counter[str]()
    in_order = sorted(doctests, key=lambda name: int(doctests[name][2]))
    renamed = {name: _numbered(doctests[name][1], seen) for name in in_order}
    return {renamed.get(name, name): result for name, result in results.items()}


def _numbered(name: str, seen: Counter[str]) -> str:
    seen[name] += 1
    return name if seen[name] == 1 else f"{name} #{seen[name]}"


def _read_unittest(lines: Sequence[str]) -> Iterator[_Group]:
    """Yield each test. Its own output may displace its verdict, so the failures at the end decide."""
    results: dict[tuple[str, str], Result] = {}
    latest = None
    is_unittest = has_ended = False
    for previous, line in pairwise(("", *lines)):
        if previous == "=" * 70 and (failure := _UNITTEST_FAILURE.match(line)):
            results[_identify_unittest(*failure.groups())] = "failed"
        elif previous == "-" * 70 and _UNITTEST_END.match(line):
            is_unittest = has_ended = True
            latest = None
        elif (start := _UNITTEST_START.match(line)) and "." in start[2]:
            latest = _identify_unittest(*start.groups())
            results.setdefault(latest, "passed")
            is_unittest |= " ... " in line
            has_ended = False
        if latest and _UNITTEST_SKIP.search(line) and not line.startswith(" "):  # subtests are indented
            results[latest] = "skipped"
        elif latest and line.endswith(("... FAIL", "... ERROR")):
            results[latest] = "failed"
    if is_unittest:
        if latest and not has_ended:
            results |= {latest: "failed", ("", INCOMPLETE): "failed"}
        yield _Group()  # a run without tests has a report, too
        yield from (_Group(group, {name: result}) for (group, name), result in results.items())


def _identify_unittest(name: str, place: str) -> tuple[str, str]:
    """Return a test's group and name. Since Python 3.11, `place` ends in the name."""
    if place.startswith("unittest.loader._FailedTest"):  # a module can't be imported
        return place.removeprefix("unittest.loader._FailedTest").lstrip(".") or name, INCOMPLETE
    if name in ("setUpClass", "setUpModule"):
        return place, INCOMPLETE
    return place.removesuffix(f".{name}"), name
