"""Compares the test report of a change with that of its head. Pure."""

import posixpath
import re
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest
from codeconvoy.workers.checks.runs.outcome import CommandOutcome


@dataclass(frozen=True, slots=True)
class Regressions:
    """The tests that a change has broken, by name."""

    failed: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    """Tests that pass on the head, and did not run: their report is missing, or their module has crashed."""

    @property
    def names(self) -> frozenset[str]:
        return self.failed | self.lost


def regressions_of(
    run: CommandOutcome, control: CommandOutcome, deleted: Collection[str], *, may_reveal: bool
) -> Regressions:
    """Return the tests that `run`, with a change, has broken, compared with `control`, without it."""
    if run.junit is None:
        return Regressions()
    on_head = None if control.has_passed else control.junit
    return find_regressions(on_head, run.junit, deleted, may_reveal=may_reveal)


def find_regressions(
    head: JunitReport | None, report: JunitReport, deleted: Collection[str], *, may_reveal: bool
) -> Regressions:
    """Return the tests that a change breaks: those that newly fail, and those that no longer run.

    Args:
        head: the report of the head's failed run; None if it is green.
        report: that of the run with the change.
        deleted: the paths that the change deletes.
        may_reveal: if an old failure is gone, tests that did not run on the head may fail.
    """
    if head is None:
        return Regressions(frozenset(map(str, report.failed)))
    new = report.failed - head.failed
    if may_reveal:
        new -= _may_be_old(new, head, report)
    lost = _lost(head, report, deleted) | _hidden(head, report)
    return Regressions(frozenset(map(str, new)), frozenset(map(str, lost)))


def _may_be_old(new: frozenset[ReportedTest], head: JunitReport, report: JunitReport) -> set[ReportedTest]:
    """Return the failed tests that did not run on the head, and may have been hidden there or renamed.

    While all old failures remain, a test that the head does not list is the change's own.
    """
    excused = set(new & head.skipped)
    if head.failed <= report.failed:
        return excused
    before, after = (sum(1 for test in junit.failed if test.is_module) for junit in (head, report))
    # A module that is mended may bring more passing tests than another one loses by breaking.
    passed_before, passed_after = (Counter(test.name for test in junit.passed) for junit in (head, report))
    loads_as_much = after <= before and passed_before <= passed_after
    moved = {test.name for test in head.passed - report.passed}
    unseen = new - head.passed
    return excused | {
        test for test in unseen if (loads_as_much if test.is_module else test.name not in moved)
    }


def _hidden(head: JunitReport, report: JunitReport) -> set[ReportedTest]:
    """Return the tests that a crash keeps from running. The test that crashes may fail on the head, too."""
    missing = head.passed - report.passed - report.failed - report.skipped
    modules = [test for test in report.failed if test.is_module]
    return {test for test in missing if any(module.may_hide(test) for module in modules)}


def _lost(head: JunitReport, report: JunitReport, deleted: Collection[str]) -> set[ReportedTest]:
    written = {_unit(test.report) for test in report.passed | report.failed | report.skipped}
    missing = (test for test in head.passed - report.passed if _unit(test.report) not in written)
    # A change may delete a test's file, or its module with the manifest.
    stems = {posixpath.basename(path).partition(".")[0] for path in deleted} - {""}
    folders = tuple({f"{posixpath.dirname(path)}/" for path in deleted})
    return {
        test
        for test in missing
        if stems.isdisjoint(re.split(r"[./$]", test.group)) and not test.report.startswith(folders)
    }


def _unit(report: str) -> str:
    """Return what a module's reports have in common. Maven and Gradle write a file for each class."""
    folder, name = posixpath.split(report)
    if name.startswith("TEST-"):
        return folder
    return report
