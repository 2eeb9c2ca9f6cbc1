"""Writes the changes of a workspace as commit objects. No ref is moved.

By `git fast-import`: it keeps the trees in memory and writes one pack. It runs on an empty bare repository
of our own that borrows the target's object directory, so that nothing of the target (hook, filter, setting,
ref) is read, executed or moved. The ids of the commits follow from the changes and the identity, unless they
are signed.
"""

import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import pygit2

from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.attributes import Attributes
from codeconvoy.workers.git.incoming import Differences
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.references import defuse
from codeconvoy.workers.git.transport.command import GitFailed, git, scratch_repository
from codeconvoy.workers.git.trees import entry_at
from codeconvoy.workers.git.writing.identity import Identity, Person
from codeconvoy.workers.git.writing.signing import recommit
from codeconvoy.workers.machine.disk_space import raise_if_full
from codeconvoy.workers.merge.object_store import GIT_MODES
from codeconvoy.workers.runtime.projection.protocol import Change

_REF = "refs/heads/result"
"""A ref in our own repository, since fast-import needs one to write to."""
_KEEP_MEMORY = {"MALLOC_TRIM_THRESHOLD_": str(1 << 28), "MALLOC_MMAP_THRESHOLD_": str(1 << 28)}
"""Keeps fast-import from returning memory after every object, which takes four fifths of its time."""
_MAX_SECONDS = (1 << 33) - 1
_MAX_NAME = 100
_NOT_A_NAME = re.compile(r"[^A-Za-z0-9._-]+")
_IDENTITY = re.compile(r"[^<>\x00-\x1f\x7f-\x9f\u2028\u2029]+ <[^<>\s]+>")
"""A person, as git names them."""


@dataclass(frozen=True, slots=True)
class Joined:
    """The tree and the further parents of a single commit that stands for several changes."""

    tree: str
    parents: Sequence[str]
    """The parents after the first."""
    includes: trailers.Included


@dataclass(frozen=True, slots=True)
class Landed:
    """A landed change, with the file contents and the parents that are needed to write its commit."""

    change: Change
    contents: Mapping[str, bytes]
    """The contents that the log holds, by path. The others are in the repository."""
    merged: str = ""
    """The people's commit that the change merges. It becomes the second parent."""
    unlisted: Differences = field(default_factory=dict)
    """Files that this commit has changed and that the log can't name."""
    joined: Joined | None = None
    base: str = ""
    """See `Trailers.base`."""


@dataclass(frozen=True, slots=True)
class Rules:
    """Decides which files can be committed to a repository, and how commit messages are written there."""

    attributes: Attributes
    committed: Container[str]
    """Blobs that people have committed, at any path."""
    hidden: Container[str]
    """Directories of files that the log can't name."""
    defuses: bool = False
    """Messages must not mention people or refer to issues, because the commits are for a pull request."""
    has_short_trailers: bool = True

    def why_unwritable(self, path: str, entry: Entry) -> str:
        """Return why a file can't be committed, such as its need for a git filter; empty if it can.

        Content that people have committed at any path needs no filter, since it has been through one already.
        """
        if path in self.hidden:
            return "it is a directory of files whose names are not UTF-8"
        if not is_normal(path):  # the log can't name it, so it is from people
            return ""
        if entry.blob in self.committed:
            return ""
        return self.attributes.missing_filter(path, entry)

    def check(self, changes: Sequence[Change]) -> None:
        """Refuse changes that leave a file which can't be written.

        Raises:
            BadInput: names the file.
        """
        left = {path: (after, change) for change in changes for path, _, after in change.files}
        for path, (entry, change) in left.items():
            reason = "" if entry is None else self.why_unwritable(path, entry)
            if reason:
                remedy = f"Drop it (convoy undo {change.job_id}), or commit the file with git"
                raise BadInput(path, reason, remedy)


def write_commits(
    repo: pygit2.Repository,
    workspace: str,
    parent: str,
    landed: Sequence[Landed],
    rules: Rules,
    identity: Identity | None = None,
) -> str:
    """Write one commit for each change, on top of a parent. Gives the last commit's id.

    Raises:
        BadInput: the commits can't be signed.
        Unavailable: the repository can't be written, or the disk is full.
    """
    if not landed:
        return parent
    identity = identity or Identity()
    writer = _Writer(repo, workspace, parent, rules, identity.author)
    objects = common_directory(repo.path) / "objects"
    aimed = {"GIT_OBJECT_DIRECTORY": str(objects), **_KEEP_MEMORY}
    try:
        stream = b"".join(
            part for number, change in enumerate(landed, 1) for part in writer.commit(number, change)
        )
        stream += b"get-mark :%d\ndone\n" % len(landed)
        with scratch_repository() as scratch:
            tip = git(scratch, ["fast-import", "--quiet", "--date-format=raw"], given=stream, further=aimed)
            return recommit(repo, scratch, objects, parent, tip.strip(), identity)
    except (GitFailed, pygit2.GitError, OSError) as error:
        raise_if_full(error, objects)
        raise GitUnavailable(
            "git", f"{repo.path} can't be written: {error}", "Check its permissions"
        ) from error


@dataclass(slots=True)
class _Writer:
    """Makes the input of fast-import."""

    repo: pygit2.Repository
    workspace: str
    parent: str
    rules: Rules
    author: Person | None
    """The author that `recommit` gives the commits; None: each keeps its role."""
    written: dict[str, tuple[str, bytes | None]] = field(default_factory=dict)
    """The files of this stream's earlier commits: blob ids, and contents that are not in the repository
    yet."""

    def commit(self, number: int, landed: Landed) -> Iterator[bytes]:
        change = landed.change
        seconds = min(max(change.timestamp // 1000, 0), _MAX_SECONDS)
        name, address = trailers.COMMITTER
        yield (
            f"commit {_REF}\nmark :{number}\n"
            f"author {_address_of(change.role)} {seconds} +0000\n"
            f"committer {name} <{address}> {seconds} +0000\n"
        ).encode()
        message = _message(self.workspace, landed, self.rules)
        safe_message = defuse(message) if self.rules.defuses else message
        author = self.author or _name_role(change.role)
        yield from _data(trailers.sign_off_as(safe_message, *author).encode())
        if number == 1:
            yield f"from {self.parent}\n".encode()
        if landed.merged:
            yield f"merge {landed.merged}\n".encode()
        if joined := landed.joined:
            yield from (f"merge {parent}\n".encode() for parent in joined.parents)
            yield f'M 040000 {joined.tree} ""\n'.encode()
        sides = {**landed.unlisted, **{path: (before, after) for path, before, after in change.files}}
        for path, (_, after) in sides.items():  # first, since a file may become a directory
            if after is None and path not in self.rules.hidden:
                yield b"D %s\n" % _quoted(path)
                self.written[path] = "", b""
        for path, (before, after) in sides.items():
            if after is not None:
                yield from self._file(path, before, after, landed.contents.get(path))
        yield b"\n"

    def _file(self, path: str, before: Entry | None, after: Entry, content: bytes | None) -> Iterator[bytes]:
        mode = GIT_MODES[after.mode]
        if self.rules.why_unwritable(path, after):
            return
        if content is not None:
            if after.mode in (Mode.FILE, Mode.EXECUTABLE):
                content = self.rules.attributes.stored(path, content, lambda: self._content(path))
            self.written[path] = blob_id(content), content
            yield b"M %o inline %s\n" % (mode, _quoted(path))
            yield from _data(content)
            return
        blob = after.blob
        if before is not None and before.blob == blob:  # only its mode has changed
            blob = self._blob(path) or blob
        self.written[path] = blob, None
        yield b"M %o %s %s\n" % (mode, blob.encode(), _quoted(path))

    def _blob(self, path: str) -> str:
        if path in self.written:
            return self.written[path][0]
        there = entry_at(self.repo, self.parent, path)
        if there:
            return there.blob
        return ""

    def _content(self, path: str) -> bytes:
        blob, content = self.written.get(path, ("", None))
        if content is not None:
            return content
        stored = self.repo.get(blob or self._blob(path) or "0" * 40)
        if isinstance(stored, pygit2.Blob):
            return stored.data
        return b""


def _name_role(role: str) -> Person:
    name = _NOT_A_NAME.sub("-", role).strip("-.")[:_MAX_NAME] or "unknown"
    return Person(name, f"{name}@{trailers.EMAIL_DOMAIN}")


def _address_of(role: str) -> str:
    name, email = _name_role(role)
    return f"{name} <{email}>"


def _subject_and_body(change: Change) -> tuple[str, str]:
    """Split the message of a change. A change without one is described by its role and summary."""
    subject, _, body = change.message.strip().partition("\n")
    if trailers.one_line(subject, trailers.MAX_SUBJECT):
        return subject, change.message if len(subject) > trailers.MAX_SUBJECT else body
    paths = [file.path for file in change.files]
    done = change.summary or f"change {first_names(paths, 1)}" if paths else "no files"
    return f"{change.role}: {done}", ""


def _message(workspace: str, landed: Landed, rules: Rules) -> str:
    change = landed.change
    subject, body = _subject_and_body(change)
    check_result = "passed" if change.stamp is not None and change.stamp.is_green else ""
    reviewers = [voter if _IDENTITY.fullmatch(voter) else _address_of(voter) for voter in change.reviewed_by]
    return trailers.message(
        subject,
        trailers.Trailers(
            workspace=workspace,
            change=change.number,
            job=change.job_id,
            task=change.task_id,
            agent=change.agent_id.partition("/")[0],  # the rest of a worker's id names its machine
            role=change.role,
            merged_by=change.merged_by or "",
            check=check_result,
            includes=landed.joined.includes if landed.joined else (),
            base=landed.base,
        ),
        body,
        reviewers,
        change.weakened,
        is_short=rules.has_short_trailers,
    )


def _data(content: bytes) -> Iterator[bytes]:
    yield b"data %d\n" % len(content)
    yield content
    yield b"\n"


def _quoted(path: str) -> bytes:
    """Return a path as a C string: fast-import takes no other with odd characters."""
    escaped = path.encode("utf-8", "surrogateescape")
    for character, code in ((b"\\", b"\\\\"), (b'"', b'\\"'), (b"\n", b"\\n")):
        escaped = escaped.replace(character, code)
    return b'"' + escaped + b'"'
