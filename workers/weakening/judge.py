"""Judges a change by its files alone: before it is proposed, and again at the gate."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.findings import CheckFinding
from codeconvoy.schemas.named_checks import (
    ProjectCheck,
)
from codeconvoy.workers.weakening.by_diff import EditedFile, TestDiff, compare_tests
from codeconvoy.workers.weakening.check_changes import changed_check
from codeconvoy.workers.weakening.check_parts import Read


@dataclass(frozen=True, slots=True)
class Judgement:
    """The findings that follow from the files of a change."""

    tests: TestDiff
    check: Sequence[CheckFinding]

    @property
    def findings(self) -> list[CheckFinding]:
        """The findings about the tests, and those about the check."""
        return [*self.tests.findings, *self.check]


def judge_files(files: Sequence[EditedFile], check: ProjectCheck, directory: str, read: Read) -> Judgement:
    """Compare the tests and the check before and after some edits.

    Args:
        files: the edited files.
        check: the workspace's check; empty if it has none.
        directory: the folder in which the check starts.
        read: returns the other files, as far as they are at hand.
    """
    files = [file for file in files if file.before != file.after]
    return Judgement(compare_tests(files), changed_check(check, directory, files, read))
