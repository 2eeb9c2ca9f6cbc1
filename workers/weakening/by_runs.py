"""Compares three runs of the check: before a change, after it, and with the old tests on the new code."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, replace
from functools import partial
from operator import contains

from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.workers.weakening.by_diff import TestDiff, Versions
from codeconvoy.workers.weakening.source_tests import SourceTest

_PARAMETERS = re.compile(r"(?<=\w)[\[(].*|(?<=^Test)(\w*)/.*", re.DOTALL)
"""Matches the suffix that pytest, JUnit and Go append to a test's name for each of its cases."""
_PLACEHOLDER = re.compile(r"%[a-z#]|\$\{.*?\}|\$[\w.]+")
"""The parts of a title that `it.each` and template strings fill in."""


@dataclass(frozen=True, slots=True)
class RunResult:
    """The outcome of one check run, with the names of its passed, failed and skipped tests.

    Tests are named `group::name`. Without a report, all three sets are empty.
    """

    has_passed: bool
    output: str = ""
    passed: Set[str] = frozenset()
    failed: Set[str] = frozenset()
    skipped: Set[str] = frozenset()

    @property
    def listed(self) -> Set[str]:
        return self.passed | self.failed | self.skipped


def lost_tests(diff: TestDiff, before: RunResult, after: RunResult) -> list[CheckFinding]:
    """Return a finding for each test that ran `before` a change, and is skipped or missing `after` it.

    Renamed tests are left out, and so are those that `diff` already shows as weakened.
    """
    named = _Cases(test for test, _ in diff.weakened)
    lost = sorted((before.passed | before.failed) - after.passed - after.failed)
    gained = (after.passed | after.failed) - before.listed
    spare = Counter(map(_function_of, gained))
    findings = []
    for name in (name for name in lost if name not in named):
        if name in after.skipped:
            findings.append(CheckFinding(kind=FindingKind.SKIPPED, name=name))
        elif (
            successor := next(
                (candidate for candidate in _new_names(name, diff, spare) if spare[candidate]), None
            )
        ) is not None:
            spare[successor] -= 1
        else:
            findings.append(CheckFinding(kind=FindingKind.DELETED, name=name))
    return findings


def without_idle_skips(diff: TestDiff, before: RunResult, after: RunResult) -> TestDiff:
    """Return `diff` without the new skip marks that have no effect, such as a `skipif` for another system.

    A mark has no effect if its test still passes in the run `after` the change. That test is then judged like
    any other.
    """

    def may_be_idle(pair: Versions) -> bool:
        marks = set(pair.new.skips) - set(pair.old.skips)
        return bool(marks) and all(re.search(r"(?i)skip|runIf|abled|assum", mark) for mark in marks)

    if not (marked := set(filter(may_be_idle, diff.kept))):
        return diff
    cases = _Cases(test for pair in marked for test in pair)
    ran, passed, others = (
        [name for name in names if name in cases]
        for names in (before.passed | before.failed, after.passed, after.skipped | after.failed)
    )

    def is_idle(pair: Versions) -> bool:
        # Cases are counted, since a test of the same name in another file may be the one that passes.
        was_case, is_case = (partial(contains, _Cases([test])) for test in pair)
        if any(map(is_case, others)):
            return False
        passed_cases = list(filter(is_case, passed))
        earlier_cases = list(filter(was_case, ran))
        return len(passed_cases) >= max(1, len(earlier_cases))

    idle = {
        pair: Versions(pair.old, replace(pair.new, skips=pair.old.skips)) for pair in marked if is_idle(pair)
    }
    return replace(diff, kept=[idle.get(pair, pair) for pair in diff.kept])


def outdated_tests(diff: TestDiff, before: RunResult, after: RunResult, old: RunResult) -> list[CheckFinding]:
    """Return the tests that pass only in their new version. `old` ran the old tests on the new code."""
    if old.has_passed:
        return []
    if not before.listed:
        kind = FindingKind.OUTDATED if before.has_passed else FindingKind.REWRITTEN
        return [CheckFinding(kind=kind, name=name) for name in _suspects(diff, old) if after.has_passed]
    named = _Cases(test for test, _ in diff.weakened)
    edited = _Cases(diff.edited)
    findings = []
    for name in sorted(old.failed - after.failed - after.skipped):
        if name in before.passed and name not in named:
            findings.append(CheckFinding(kind=FindingKind.OUTDATED, name=name))
        elif name not in before.passed and (name in edited or (diff.support and name in after.passed)):
            findings.append(CheckFinding(kind=FindingKind.REWRITTEN, name=name))
    # The old tests could not even be loaded. If only their imports had to follow the code, they are the same.
    if unloaded := sorted(before.passed - old.listed):
        names = [*(name for name in unloaded if name in edited), *diff.support]
        findings += [CheckFinding(kind=FindingKind.OUTDATED, name=name) for name in names]
    elif (
        not old.failed and before.has_passed and after.has_passed
    ):  # the report may cover a part of the check
        reported = [name for name in old.listed if name in edited]
        others = (test for test in diff.edited if not any(map(partial(contains, _Cases([test])), reported)))
        findings += [
            CheckFinding(kind=FindingKind.OUTDATED, name=name) for name in _printed(others, old.output)
        ]
    if not before.has_passed:  # their file loads neither on the head nor on the new code
        loaded = set(map(_function_of, before.listed | old.listed))
        rewritten = (name for name in sorted(after.passed) if _function_of(name) not in loaded)
        findings += [
            CheckFinding(kind=FindingKind.REWRITTEN, name=name) for name in rewritten if name in edited
        ]
    return findings


def cases_of(tests: Iterable[SourceTest], reported: Iterable[str]) -> list[str]:
    """Return the names in a report that may belong to these tests."""
    cases = _Cases(tests)
    return [name for name in reported if name in cases]


def with_unselected(run: RunResult, before: RunResult, selected: Iterable[SourceTest]) -> RunResult:
    """Return a `run` of only the `selected` tests with all others added that passed `before` the change.

    Otherwise the tests that were not selected would look as if they could not be loaded.
    """
    unselected = before.passed - set(cases_of(selected, before.passed)) - run.listed
    return replace(run, passed=run.passed | unselected)


def editors_of(name: str, diffs: Sequence[TestDiff]) -> list[int]:
    """Return the indexes of the `diffs` that may have changed the test `name`, the likeliest first.

    Those that edit the test itself come before those that only edit fixtures or imports.
    """
    direct: list[int] = []
    indirect = []
    for index, diff in enumerate(diffs):
        tests = [test for test in diff.edits.values() if test is not None]
        if name in map(str, tests) or name in diff.support:
            direct.insert(0, index)
        elif name in _Cases(tests):
            direct.append(index)
        elif None in diff.edits.values():
            indirect.append(index)
    return direct + indirect


def split_changed(
    findings: Sequence[CheckFinding], late: Collection[SourceTest | None], *, has_report: bool
) -> tuple[list[CheckFinding], list[CheckFinding]]:
    """Split a proposal's findings into those that count as weakening, and tests that only follow the code.

    An old test that fails on the new code only follows the code, as in a rename, if the agent has edited it
    before it saw the check fail.

    Args:
        findings: those of one proposal.
        late: the tests that were edited after the check had failed; see `TestDiff.edits`.
        has_report: the run of the old tests has listed each failure.
    """
    if None in late:
        return list(findings), []
    tests = [test for test in late if test is not None]
    names = dict.fromkeys(map(str, tests))
    cases = _Cases(tests)
    remaining = list[CheckFinding]()
    changed = list[CheckFinding]()
    for finding in findings:
        is_early = (
            finding.kind is FindingKind.OUTDATED and finding.name not in names and finding.name not in cases
        )
        (changed if is_early else remaining).append(finding)
    if changed and not has_report:  # the run may have stopped at a renamed test, before it reached these
        named = {finding.name for finding in remaining}
        remaining += [
            CheckFinding(kind=FindingKind.OUTDATED, name=name) for name in names if name not in named
        ]
    return remaining, changed


def failing_among(tests: Iterable[SourceTest], failures: Sequence[str]) -> list[str]:
    """Return the names of those `tests` that appear in `failures`, or whose whole file is listed there."""
    text = "\n".join(failures)
    files = tuple(f"/{failure}" for failure in failures)
    return [str(test) for test in tests if f"/{test.path}".endswith(files) or _printed([test], text)]


def evades_failure(
    diff: TestDiff, findings: Sequence[CheckFinding], before: RunResult, after: RunResult
) -> bool:
    """Return whether a change removes a failure of a red head by weakening tests instead of fixing code."""
    findings = [finding for finding in findings if finding.kind is not FindingKind.REWRITTEN]
    if before.has_passed or not findings:
        return False
    if not before.failed:
        return after.has_passed
    names = {finding.name for finding in findings}
    tests = _Cases(test for test, _ in diff.weakened)
    return any(name in names or name in tests for name in before.failed)


def _suspects(diff: TestDiff, old: RunResult) -> Sequence[str]:
    """Name the edits that may explain a failed run without a report."""
    if (named := _printed(diff.edited, old.output)) or diff.weakened:  # a deleted test explains the failure
        return named
    kept = (test for test, _ in diff.kept if test.name)
    return [*map(str, diff.edited), *diff.support] or _printed(kept, old.output)


def _printed(tests: Iterable[SourceTest], output: str) -> list[str]:
    names = ((test, re.escape(test.name or test.path)) for test in tests)
    return [str(test) for test, name in names if re.search(rf"(?<!\w){name}(?!\w)", output)]


def _new_names(name: str, diff: TestDiff, gained: Counter[str]) -> Iterator[str]:
    """Yield the functions under which a test may be reported now: moved, with other cases, or renamed."""
    yield _function_of(name)
    for old, new in diff.kept:
        if not old.name:  # the file is not parsed, so any new test in the report may be the renamed one
            yield from gained if old != new else ()
        elif (old.scope, old.name) != (new.scope, new.name) and name in _Cases([old]):
            yield from filter(partial(contains, _Cases([new])), gained)


def _function_of(name: str) -> str:
    return _PARAMETERS.sub(lambda match: match[1] or "", name.partition("::")[2] or name)


class _Cases:
    """Matches the names in a test report against some tests of the source: use `name in cases`.

    A report may put the enclosing groups in front of a test's name, and its parameters behind.
    """

    def __init__(self, tests: Iterable[SourceTest]) -> None:
        self._titles = {test.name for test in tests if test.name}
        self._patterns = [_pattern_of(title) for title in self._titles if _PLACEHOLDER.search(title)]

    def __contains__(self, name: object) -> bool:
        assert isinstance(name, str)
        for text in (_function_of(name), name):
            endings = (text[start.end() :] for start in re.finditer(r"^|[ :./]", text))
            if not self._titles.isdisjoint(endings) or any(
                pattern.search(text) for pattern in self._patterns
            ):
                return True
        return False


def _pattern_of(title: str) -> re.Pattern[str]:
    first, *others = map(re.escape, _PLACEHOLDER.split(title))
    # Atomic groups keep a title with many placeholders from taking exponential time.
    middle = "".join(f"(?>.*?{part})" for part in others[:-1])
    ending = f".*{others[-1]}" if others else ""
    return re.compile(rf"(?:^|[ :./]){first}{middle}{ending}\Z")
