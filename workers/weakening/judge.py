"""Finds weakened tests and an edited check from a change's files alone, without running anything.

This is done before the change is proposed, and again at the gate.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.workers.weakening.by_diff import EditedFile, TestDiff, compare_tests, digest_of
from codeconvoy.workers.weakening.check_changes import Read, changed_check


@dataclass(frozen=True, slots=True)
class Judgement:
    """What the diff of a change shows: its effect on existing tests, and its edits of the check's files."""

    tests: TestDiff
    check: Sequence[CheckFinding]
    check_edits: Mapping[str, str] = field(default_factory=dict)
    """The path of each edited file of the check, by a digest of the edit."""

    @property
    def digests(self) -> tuple[str, ...]:
        """A hash of each edit of a test or of a file of the check.

        Comparing these later shows which edits the agent had made before it saw the check fail.
        """
        return (*self.tests.edits, *self.check_edits)

    @property
    def findings(self) -> list[CheckFinding]:
        return [*self.tests.findings, *self.check]


def judge_files(
    files: Sequence[EditedFile], check: ProjectCheck, directory: str, read: Read, paths: Collection[str] = ()
) -> Judgement:
    """Return whether some edits delete, skip or change tests, or edit the files that define the check.

    Args:
        files: the edited files.
        check: the workspace's check; empty if it has none.
        directory: the folder in which the check starts.
        read: returns the other files, as far as they are at hand.
        paths: all paths before the edits, if they are known.
    """
    files = [file for file in files if file.before != file.after]
    findings = changed_check(check, directory, files, read, paths)
    contents = {file.path: file.after for file in files}
    edits = {digest_of(part.name, repr(contents[part.name])): part.name for part in findings}
    return Judgement(compare_tests(files), findings, edits)
