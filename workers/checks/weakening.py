"""Reads the files that show whether a proposal weakens tests, and adds the findings to it."""

import asyncio
import re
from collections.abc import Iterable

from msgspec.structs import replace

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.parts.findings import for_record
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.agents.contract import Context
from codeconvoy.workers.agents.last_message import read_last_message
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.git.trailers import one_line
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.weakening.by_diff import EditedFile
from codeconvoy.workers.weakening.judge import Judgement, judge_files
from codeconvoy.workers.weakening.silencing import find_silencing, silenced_tests

_INLINE_MARK = re.compile(f"REASON:|{Section.JUSTIFICATION}(?=[: ])")


def judge_edits_of(
    tree: SnapshotTree, edits: Iterable[FileChange], setup: CheckSetup, task: Task | None = None
) -> Judgement:
    """Return whether some edits of a snapshot weaken its tests or its check. This reads files.

    If `task` belongs to a campaign, edits that hide problems from its finder are found too.
    """

    def content(entry: Entry | None) -> bytes | None:
        if entry is None:
            return None
        return tree.contents.read(entry.blob)

    def read(path: str) -> bytes | None:
        return content(tree.files.get(path))

    files = [EditedFile(edit.path, content(edit.before), edit.content) for edit in edits]
    judgement = judge_files(files, setup.check, setup.directory, read, tree.files)
    if task is None or (quota := task.terms.quota) is None:
        return judgement
    silenced = find_silencing(files, quota.finder.command, quota.finder.directory, read)
    silenced += silenced_tests(judgement.tests, task.goal)
    return Judgement(judgement.tests, [*judgement.check, *silenced], judgement.check_edits)


async def judge_answer(context: Context, proposed: Proposed, check: ProjectCheck) -> Proposed:
    """Return the proposal of a model or a program with `weakened` set, if it weakens tests or the check.

    Only the files that the model or program was shown are compared.
    """
    shown = {file.path: file.content for file in (context.file, *context.others)}
    files = [EditedFile(edit.path, shown[edit.path], edit.content) for edit in proposed.edits]
    judgement = await asyncio.to_thread(judge_files, files, check, context.task.directory, shown.get)
    return with_findings(proposed, judgement, reason_in(proposed.summary))


def with_findings(proposed: Proposed, judgement: Judgement, reason: str) -> Proposed:
    early = () if proposed.terms.has_failed_check else judgement.digests
    weakened = for_record(judgement.findings, reason)
    return replace(proposed, weakened=weakened, reason=reason, early_test_edits=early)


def justification_in(message: str) -> str:
    """Return the reason that an agent has marked in its message for changing tests; empty if there is none.

    The mark begins a section of the message or, in a model's one-line summary, stands within the line.
    """
    *before, after = _INLINE_MARK.split(message)
    inline = after.lstrip(":*_` ") if before else ""
    return read_last_message(message).last(Section.JUSTIFICATION) or inline


def reason_in(message: str) -> str:
    """Return an agent's reason for changing tests: the marked one, or else the beginning of its message."""
    prose = read_last_message(message).text(None, Section.SUMMARY, Section.ANSWER)
    return one_line(justification_in(message) or prose, MAX_QUOTE_CHARS)
