"""The git worker's access to workspaces: reads them, and merges people's git commits into them."""

import asyncio
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

import pygit2

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Mode, Strategy
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.proposals import (
    IN_GIT,
    MAX_PROPOSAL_BYTES,
    Edit,
    ProposalRecord,
    Proposed,
    Terms,
    Void,
    WorkspaceMoved,
)
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.consumers.git_worker.incoming_folders import follow_folders
from codeconvoy.workers.git.attributes import Attributes, names_above
from codeconvoy.workers.git.contents import fill, is_in_git, read_blob, read_blobs
from codeconvoy.workers.git.incoming import Differences, Lineage, incoming, walk
from codeconvoy.workers.git.pruned import protect
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.git.remote.partial_clones import FetchRights, fetch_files, fetch_history
from codeconvoy.workers.git.selection import attribute_files
from codeconvoy.workers.git.source import Source, fetch_commits
from codeconvoy.workers.git.trailers import one_line, text_of
from codeconvoy.workers.git.trees import Files, files_of, is_utf8
from codeconvoy.workers.git.writing.identity_settings import IdentitySettings
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.identity import BranchFinder
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Workspaces, WorkspaceView
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter

PEOPLE = Terms(strategies=(Strategy.THREE_WAY, Strategy.HUMAN), goal="Take in a commit")
"""How a conflict with a commit of people is resolved."""
MERGE_SECONDS = 60.0
"""How long a task waits for a commit to be taken in."""
STILL_MERGING = "it is still being merged"
_RECENT_COMMITS = 1_000
"""The most new commits of people that are searched for one that was taken in before."""


@dataclass(frozen=True, slots=True)
class WorkspaceAccess:
    """Reads workspaces and their repositories, and proposes what people have committed."""

    workspaces: Workspaces
    writer: ProposalWriter
    cache: Path
    """The directory in which mirrors of URLs are kept."""
    tracing: Tracing = OFF
    identity: IdentitySettings = field(default_factory=IdentitySettings)
    jobs: Jobs | None = None
    """The source of the authors of changes."""
    allowed: AllowedPlaces = field(default_factory=AllowedPlaces)

    @property
    def _fetch_rights(self) -> FetchRights:
        return FetchRights(self.identity.follows_user, self.allowed)

    async def fetch_files(self, source: Source, *commits: str) -> None:
        """Fetch the files of these commits that a partial clone lacks, or raise `NotFetched`."""
        await asyncio.to_thread(fetch_files, source.repo, commits, self._fetch_rights)

    async def fetch_history(self, view: WorkspaceView, source: Source) -> None:
        """Try to fetch what a partial clone lacks to compare a workspace with the commit of `source`."""
        if (base := view.base.commit) != source.commit:
            await asyncio.to_thread(fetch_history, source.repo, base, source.commit, self._fetch_rights)

    async def view(self, workspace: str) -> WorkspaceView:
        """Read a workspace that has been opened.

        Raises:
            BadInput: it has not.
        """
        view = await self.workspaces.view(workspace)
        if view is None:
            raise BadInput("workspace", f"{workspace!a} is not open", "Import its repository first")
        return view

    async def follow(self, workspace: str) -> WorkspaceView | None:
        """Read a workspace, and record if the user has renamed its ref or removed its worktree.

        The workspaces that it has replaced move with it, so that a new branch of the old name finds none.
        """
        finder = BranchFinder()
        records: list[ProposalRecord] = []
        name = workspace
        while name and (view := await self.workspaces.view(name)) is not None:
            base = (await asyncio.to_thread(finder.follow, view)).base
            if base == view.base or base.identity is None:
                break
            moved = WorkspaceMoved(repository=base.repository, ref=base.ref, identity=base.identity)
            records.append(self.writer.ownerless(name, "", moved))
            name = base.follows
        for record in reversed(records):  # after a crash, the last workspace still leads to the rest
            await self.record(record)
        return await self.workspaces.view(workspace)

    async def record(self, record: ProposalRecord) -> None:
        """Write a record that can't conflict to `proposals`, and wait until the projection shows it.

        Raises:
            Unavailable: the broker can't be reached, or the projection is too far behind.
        """
        await self.writer.append(record)
        await self.workspaces.catch_up(record.workspace)

    async def lineage(self, view: WorkspaceView, source: Source, since: int = 0) -> Lineage:
        """Return a workspace's changes after `since`, and fetch the people's commits that they merged."""
        changes = await self.workspaces.changes(view.name, since, view.changes)
        taken = [change.commit for change in changes if change.commit]
        await asyncio.to_thread(fetch_commits, source, taken)
        await self.fetch_history(view, source)
        return Lineage(view.name, view.base.commit, changes, view.published, since)

    async def unpublished(self, view: WorkspaceView, source: Source) -> Lineage:
        """Return a workspace's changes since its last publication; all of them if that commit is gone."""
        known = view.published
        known_change = known.change if known and known.commit in source.repo else 0
        return await self.lineage(view, source, known_change)

    async def attributes(self, source: Source, workspace: str, paths: Iterable[str]) -> Attributes:
        seen = (await self.workspaces.snapshot(workspace, names_above(filter(is_utf8, paths)))).files
        entries = {path: file.entry for path, file in seen.items() if file.entry}
        files = [seen[path] for path in attribute_files(entries)]
        wanted = {entries[file.path].blob for file in files if is_in_git(file)}
        blobs = await asyncio.to_thread(read_blobs, source.repo, wanted)
        return Attributes({file.path: file.content or b"" for file in fill(files, blobs)})

    async def take_in(self, source: Source, lineage: Lineage, tip: str, origin: str = "") -> str:
        """Merge a person's commit `tip` into a workspace, unless the workspace already has it.

        Return an empty string, or the reason why the commit has not landed, such as a conflict. `origin` is
        the ref or the result branch whose tip the commit is.
        """
        differences, held = await self.incoming(source, lineage, tip)
        if differences is None:
            return ""
        task_id = _take_in_id(lineage, tip)
        followed = await follow_folders(self.workspaces, source.repo, lineage, tip, differences)
        if followed.conflicts:
            return ": ".join(min(followed.conflicts.items()))
        return await self.propose_commit(
            source, lineage, task_id, followed.differences, tip, origin, held=held, further=followed.edits
        )

    async def incoming(self, source: Source, lineage: Lineage, tip: str) -> tuple[Differences | None, str]:
        """Return the files that the commit `tip` would change in a workspace, and a commit already in it.

        The first value is None if the workspace already has `tip`.
        """
        heads = await asyncio.to_thread(lineage.heads, source.repo, tip)
        if tip not in heads:
            await self.fetch_files(source, tip)
        heads += await self._taken_without_change(source, lineage, tip, heads)
        return await asyncio.to_thread(incoming, source.repo, tip, heads), heads[0]

    async def withdraw_conflicts(self, source: Source, lineage: Lineage, tip: str) -> None:
        """Void the conflicts with the commits up to `tip` that wait for a person in `convoy conflicts`.

        The goals are about to be carried onto these commits, so their agents resolve the conflicts instead.
        """
        heads = await asyncio.to_thread(lineage.heads, source.repo, tip)
        for commit in await asyncio.to_thread(_recent_commits, source.repo, tip, heads):
            task_id = _take_in_id(lineage, commit)
            known = await self.workspaces.round(lineage.workspace, task_id)
            if known.answer is not None and known.answer.kind is AnswerKind.SENT_BACK:
                void = Void(reason=known.answer.reason)
                await self.record(
                    self.writer.of_round(lineage.workspace, "", task_id, known.number + 1, void)
                )

    async def _taken_without_change(
        self, source: Source, lineage: Lineage, tip: str, heads: Sequence[str]
    ) -> list[str]:
        """Return the newest commit of `tip` that was taken in without a change, such as a squash.

        No change names it. If its edits were taken in again, they would undo later work on these files.
        """
        for commit in await asyncio.to_thread(_recent_commits, source.repo, tip, heads):
            answer = (await self.workspaces.round(lineage.workspace, _take_in_id(lineage, commit))).answer
            if answer is not None and answer.kind is AnswerKind.LANDED:
                return [commit]
        return []

    async def propose_commit(
        self,
        source: Source,
        lineage: Lineage,
        task_id: str,
        differences: Differences,
        tip: str,
        origin: str,
        *,
        held: str = "",
        further: Sequence[Edit] = (),
    ) -> str:
        """Propose the `differences` of the commit `tip`, and `further` edits, and wait until they land.

        Return an empty string, or the reason why they have not landed. If the edits need several records, all
        but the last name the commit `held`, which the workspace already has. So `tip` counts as merged only
        once all of it has landed. Without `held`, each record names `tip`.
        """
        answer = (await self.workspaces.round(lineage.workspace, task_id)).answer
        if answer is not None:
            return _reason(answer)
        await asyncio.to_thread(protect, source, tip, self.cache)
        *parts, last = parts_of([*await self.edits(source, lineage, differences), *further])
        for part in parts:
            # A commit is taken in when its last part is. Conflicts are in the first one: if they can't be
            # merged, nothing has landed. Parts are named by their files: after a crash, other ones are left.
            part_id = ids.derived(task_id, *(edit.path for edit in part))
            part_origin = "" if held else origin
            proposed = self.proposed(source, lineage, held or tip, tip, part, part_origin)
            reason = await self.propose(lineage.workspace, part_id, proposed)
            if reason:
                return reason
        proposed = self.proposed(source, lineage, tip, tip, last, origin)
        return await self.propose(lineage.workspace, task_id, proposed)

    async def propose(self, workspace: str, task_id: str, proposed: Proposed) -> str:
        record = self.writer.ownerless(workspace, task_id, proposed)
        return _reason(await self.writer.answer(record, MERGE_SECONDS))

    async def edits(self, source: Source, lineage: Lineage, differences: Differences) -> Sequence[Edit]:
        paths = [path for path in differences if is_normal(path)]
        snapshot = await self.workspaces.snapshot(lineage.workspace, paths)
        with await self.attributes(source, lineage.workspace, paths) as attributes:
            return await asyncio.to_thread(edits_of, source.repo, differences, snapshot.files, attributes)

    def proposed(
        self, source: Source, lineage: Lineage, commit: str, tip: str, edits: Sequence[Edit], origin: str
    ) -> Proposed:
        author, subject = _author_and_subject(source.repo, tip)
        return Proposed(
            snapshot=lineage.last,
            edits=tuple(edits),
            commit=commit,
            terms=PEOPLE,
            result=Worked(),
            agent_id=author,
            role=GIT_ROLE,
            summary=subject,
            message=f"{_merge_title(origin, tip)}\n\n{subject}",
            taken_from=origin,
        )


def _merge_title(origin: str, tip: str) -> str:
    if tip.startswith(origin):  # it is unknown, or the job's ref is a commit
        return f"Merge commit '{tip[:12]}'"
    name = origin.removeprefix("refs/heads/").removeprefix("refs/remotes/")
    return f"Merge {name} at {tip[:12]}"


def _recent_commits(repo: pygit2.Repository, tip: str, heads: Sequence[str]) -> list[str]:
    return [str(commit.id) for commit in islice(walk(repo, tip, heads), _RECENT_COMMITS)]


def _take_in_id(lineage: Lineage, commit: str) -> str:
    # A rewrite of the branch may have dropped the commit: it is then taken in again.
    return ids.derived("commit", lineage.workspace, commit, *filter(None, [lineage.rewritten]))


def _author_and_subject(repo: pygit2.Repository, commit: str) -> tuple[str, str]:
    git_commit = repo[commit].peel(pygit2.Commit)
    name = git_commit.author.raw_name.decode("utf-8", "replace")
    subject = text_of(git_commit).partition("\n")[0]
    return one_line(name, 100), one_line(subject, 200)


def parts_of(edits: Sequence[Edit], most: int = sys.maxsize) -> Sequence[Sequence[Edit]]:
    """Split the edits into one or more parts that each fit into a record and have at most `most` edits."""
    parts: list[list[Edit]] = [[]]
    size = 0
    for edit in edits:
        more = _size(edit.path) + len(edit.content or b"")
        if size + more > MAX_PROPOSAL_BYTES or len(parts[-1]) == most:
            parts.append([])
            size = 0
        parts[-1].append(edit)
        size += more
    return parts


def _reason(answer: Answer | None) -> str:
    if answer is None:
        return STILL_MERGING
    if answer.kind is AnswerKind.LANDED:
        return ""
    return answer.reason or str(answer.kind)


def files_after(base: Files, changes: Sequence[Change]) -> dict[str, Entry]:
    files = dict(base)
    for change in changes:
        for path, _, after in change.files:
            if after is None:
                files.pop(path, None)
            else:
                files[path] = after
    return files


def differences_to(repo: pygit2.Repository, lineage: Lineage, number: int, commit: str) -> Differences:
    """Return the files that differ between a snapshot and a commit."""
    old = files_after(files_of(repo, lineage.base), lineage.changes[:number])
    new = files_of(repo, commit)
    sides = {path: (old.get(path), new.get(path)) for path in sorted({*old, *new})}
    return {path: (before, after) for path, (before, after) in sides.items() if before != after}


def edits_of(
    repo: pygit2.Repository, differences: Differences, now: Mapping[str, SeenFile], attributes: Attributes
) -> tuple[Edit, ...]:
    """Turn a commit's `differences` into the edits of a proposal, for a workspace whose files are `now`.

    An edit names a blob of the repository. If the file's content is already on the log, because a job uses
    it, the edit also has the new content, as far as that fits into a record. Conflicting edits come first.
    """
    conflicts: list[Edit] = []
    others: list[Edit] = []
    room = MAX_PROPOSAL_BYTES - sum(map(_size, now))
    for path, file in now.items():
        base, result = differences[path]
        stored = _as_stored(file, attributes)
        if result in (file.entry, stored):
            continue
        content = None
        if file.offset != IN_GIT and result is not None and result.mode in (Mode.FILE, Mode.EXECUTABLE):
            content = read_blob(repo, result.blob)
            content = content if len(content) <= room else None
            room -= len(content or b"")
        if base in (file.entry, stored):
            edit = Edit(path=path, base=file.entry, result=result, found_at=file.offset, content=content)
            others.append(edit)
        else:
            conflicts.append(Edit(path=path, base=base, result=result, content=content))
    return (*conflicts, *others)


def _size(path: str) -> int:
    """Bytes of an edit in a record without its content: an upper bound."""
    return 150 + len(path.encode())


def _as_stored(file: SeenFile, attributes: Attributes) -> Entry | None:
    """Return the file as publishing writes it: with other line ends, if `.gitattributes` ask for them."""
    if file.entry is None or file.content is None or file.entry.mode is Mode.SYMLINK:
        return file.entry
    content = attributes.stored(file.path, file.content, lambda: b"")
    return Entry(blob=ids.blob_id(content), mode=file.entry.mode)
