"""Judges a change by its files alone: before it is proposed, and again at the gate."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.findings import Finding
from codeconvoy.workers.weakening.by_diff import EditedFile, TestDiff, compare_tests
from codeconvoy.workers.weakening.check_changes import changed_check
from codeconvoy.workers.weakening.check_parts import Read


@dataclass(frozen=True, slots=True)
class Judgement:
    """What the files of a change show."""

    tests: TestDiff
    findings: Sequence[Finding]


def judge_files(files: Sequence[EditedFile], check: str, directory: str, read: Read) -> Judgement:
    """Compare the tests and the check before and after some edits.

    Args:
        files: the edited files.
        check: the workspace's check; empty if it has none.
        directory: the folder in which the check starts.
        read: returns the other files, as far as they are at hand.
    """
    files = [file for file in files if file.before != file.after]
    tests = compare_tests(files)
    return Judgement(tests, (*tests.findings, *changed_check(check, directory, files, read)))
