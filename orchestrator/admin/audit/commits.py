"""Compares the branch of a workspace with its changes: one commit for each, in order, with its files."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.admin.audit.missing_work import is_lost
from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.workspace_access import files_after
from codeconvoy.workers.git.attributes import Attributes
from codeconvoy.workers.git.contents import changed_since, read_contents
from codeconvoy.workers.git.incoming import Lineage, contains, walk
from codeconvoy.workers.git.selection import attribute_files
from codeconvoy.workers.git.source import Source, open_source
from codeconvoy.workers.git.trailers import included_in
from codeconvoy.workers.git.trees import files_of, is_utf8
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Workspaces, WorkspaceView


async def audit_commits(
    report: Report, workspaces: Workspaces, jobs: Jobs, name: str, changes: Sequence[Change], cache: Path
) -> None:
    """Check that a workspace's branch has one commit for each published change, and the expected files.

    Differences are added to `report`. If a later workspace has replaced this one, its user may have deleted
    or rewritten the branch, and that is not reported.
    """
    view = await read_followed(workspaces, name)
    if view is None or view.published is None or not view.published.change:
        return
    published = view.published
    lineage = Lineage(name, view.base.commit, changes, published)
    try:
        source = await asyncio.to_thread(_open_target, view.base, cache)
        tip = await asyncio.to_thread(branch_tip, source, published.branch)
        if tip is None or not contains(source.repo, tip, published.commit):
            if await _is_replaced(workspaces, name):
                return
            pulls = await jobs.pull_requests([name] if view.has_pull_request else [])
            if await asyncio.to_thread(is_lost, source, ResultLedger(view, changes), tip, pulls.get(name)):
                commit = published.commit[:12]
                what = f"branch {published.branch!a} does not contain {commit}, which was published"
                report.add(Check.LOST, name, what)
            if published.commit not in source.repo:
                return
        numbers = await asyncio.to_thread(_commits, report, source, lineage, published.commit)
        report.commits += len(numbers)
        for number in sorted(set(range(published.rewritten + 1, published.change + 1)) - set(numbers)):
            taken = changes[number - 1].commit if number <= len(changes) else ""
            if taken and contains(source.repo, published.commit, taken):
                continue  # a person's rewrite of the branch is its own commit
            report.add(Check.LOST, name, f"change {number} has no commit on {published.branch!a}")
        differing = await _differing(workspaces, view, source, changes[: published.change], cache)
    except (BadInput, Unavailable, pygit2.GitError, KeyError, ValueError) as error:
        report.add(
            Check.LOST, name, f"{published.branch!a} at {published.commit[:12]} can't be read: {error}"
        )
        return
    for path in differing:
        what = f"{published.commit[:12]} has another version of it than change {published.change}"
        report.add(Check.LOST, f"{name}:{path}", what)


async def _is_replaced(workspaces: Workspaces, name: str) -> bool:
    others = [await workspaces.view(other) for other in await workspaces.names()]
    return any(other is not None and other.base.follows == name for other in others)


def _open_target(base: Base, cache: Path) -> Source:
    """Open a repository at the branch that a result is for, or at `HEAD` if that branch is gone."""
    for ref in (base.ref, "HEAD"):
        try:
            return open_source(base.repository, ref, cache)
        except BadInput as error:
            if error.field != "ref":
                raise
    return open_source(base.repository, base.commit, cache)


def _commits(report: Report, source: Source, lineage: Lineage, tip: str) -> Sequence[int]:
    """Return the changes that have a commit, as the branch has them."""
    numbers: list[int] = []
    for commit in reversed(list(walk(source.repo, tip, [lineage.base]))):
        number = lineage.number_of(commit)
        if number is None or (numbers and number == numbers[-1] and len(commit.parents) > 1):
            continue  # a commit of people, or the one that joins it
        if number in numbers[-1:]:
            report.add(Check.DOUBLED, lineage.workspace, f"change {number} has two commits")
        elif numbers and number < numbers[-1]:
            what = f"the commit of change {number} comes after that of {numbers[-1]}"
            report.add(Check.ORDER, lineage.workspace, what)
        numbers.extend(included_in(commit) or [number])
    return numbers


async def _differing(
    workspaces: Workspaces, view: WorkspaceView, source: Source, changes: Sequence[Change], cache: Path
) -> Sequence[str]:
    """Return the files that the published commit holds otherwise than the workspace did."""
    assert view.published is not None, "checked by the caller"
    base = await asyncio.to_thread(files_of, source.repo, view.base.commit)
    there = await asyncio.to_thread(files_of, source.repo, view.published.commit)
    expected = files_after(base, changes)
    paths = [path for path in {*there, *expected} if is_utf8(path) and there.get(path) != expected.get(path)]
    if not paths:
        return ()
    touched = changed_since({}, changes)
    rules = [touched.get(path) or SeenFile(path, base.get(path)) for path in attribute_files(expected)]
    wanted = [touched[path] for path in paths if path in touched]
    read = await read_contents(workspaces, view.name, [*rules, *wanted], view.base, cache)
    contents = {file.path: file.content for file in read if file.content is not None}
    rule_contents = {file.path: contents[file.path] for file in rules if file.path in contents}
    with Attributes(rule_contents) as attributes:
        return sorted(path for path in paths if not _is_stored(path, there, expected, contents, attributes))


def _is_stored(
    path: str,
    there: Mapping[str, Entry],
    expected: Mapping[str, Entry],
    contents: Mapping[str, bytes],
    attributes: Attributes,
) -> bool:
    """Return whether a commit holds a file as git stores it: with the line ends that `.gitattributes` ask
    for."""
    held = there.get(path)
    wanted = expected.get(path)
    content = contents.get(path)
    if held is None or wanted is None or content is None or held.mode is not wanted.mode:
        return False
    is_text = held.mode in (Mode.FILE, Mode.EXECUTABLE)
    return is_text and held.blob == blob_id(attributes.stored(path, content, lambda: b""))
