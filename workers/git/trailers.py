"""Messages of published commits. Their trailers name the job, the task and the change.

The format is that of `git interpret-trailers`: the last paragraph of the message, one `Key: value` a line.
A change of a workspace is found by `Convoy-Workspace` and `Convoy-Change`.

Amending or rebasing a commit keeps its trailers, so these alone don't show that codeconvoy wrote it. A commit
under a user's name has `Convoy-Digest`, a hash of its tree and parents: it is a person's commit as soon as
either differs. A commit without a digest counts only under codeconvoy's own name as the committer.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

import pygit2

from codeconvoy.schemas.findings import CheckFinding
from codeconvoy.schemas.ids import sha256

EMAIL_DOMAIN = "codeconvoy.invalid"
COMMITTER = ("codeconvoy", f"codeconvoy@{EMAIL_DOMAIN}")
"""Name and address of the committer if no identity is configured."""
CHECKOUT_USER = ("agent", "agent@localhost")
"""Name and address in a checkout's git configuration. Only the git worker knows the real author."""
MAX_SUBJECT = 120

_LINE = re.compile(r"(Convoy-[A-Za-z-]+): (.*)\Z")
_UNPRINTABLE = re.compile(r"[\x00-\x20\x7f-\xa0\u2028\u2029\ud800-\udfff]+")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")
_MISREAD = re.compile(r"(?im)^(?=Convoy-[a-z-]+\s*:|---(?:\s|$))")
"""Lines of a body that git would take for one of our trailers, or for the end of the message."""
_REVIEWED = re.compile(r"(?im)^(?=Reviewed-by\s*:)")
_TRAILER = re.compile(r"[A-Za-z0-9-]+: .+")
_DIGEST = "Convoy-Digest"
_INCLUDES = "Convoy-Includes"
_INCLUDED = re.compile(r"([0-9]{1,12})((?:[=+][0-9]{1,12})*)")
_WEAKENED = "Convoy-Weakened"
"""The only trailer that a commit may have more than once."""
_KEYS = {
    "workspace": "Convoy-Workspace",
    "change": "Convoy-Change",
    "job": "Convoy-Job",
    "task": "Convoy-Task",
    "agent": "Convoy-Agent",
    "role": "Convoy-Role",
    "merged_by": "Convoy-Merged-By",
    "check": "Convoy-Check",
    "base": "Convoy-Base",
}


Included = tuple[tuple[int, tuple[int, ...]], ...]
"""Numbers of changes, each with those of the changes that it carries. Written as `3 4=1+2`."""


@dataclass(frozen=True, slots=True)
class Trailers:
    """Identifies the change and the workspace that a commit belongs to, and its author."""

    workspace: str
    change: int
    job: str = ""
    task: str = ""
    agent: str = ""
    role: str = ""
    merged_by: str = ""
    """The strategy that resolved a conflict of the change; empty: there was none."""
    check: str = ""
    """`passed` on the last commit of a batch: the gate has checked exactly its files."""
    includes: Included = ()
    """The changes in the merge of an update."""
    base: str = ""
    """On a result's first commit: the user's commit that it follows, if the workspace began before that."""


def one_line(text: str, limit: int) -> str:
    """Return the text as one line without control characters, at most `limit` characters."""
    line = _UNPRINTABLE.sub(" ", text).strip()
    if len(line) <= limit:
        return line
    return line[: limit - 1].rstrip() + "…"


def message(
    subject: str,
    trailers: Trailers,
    body: str = "",
    reviewers: Sequence[str] = (),
    weakened: Sequence[CheckFinding] = (),
) -> str:
    """Return the whole message of a commit. Trailers at the end of the body, such as a sign-off, stay
    trailers."""
    values = ((key, one_line(str(getattr(trailers, name)), 1_000)) for name, key in _KEYS.items())
    lines = [f"Reviewed-by: {reviewer}" for reviewer in reviewers]
    if reviewers:  # an author can't add to them
        body = _REVIEWED.sub("> ", _CONTROL.sub("", body))
    lines += [f"{key}: {value}" for key, value in values if value]
    if trailers.includes:
        included = (
            f"{copy}={'+'.join(map(str, originals))}".rstrip("=") for copy, originals in trailers.includes
        )
        lines.append(f"{_INCLUDES}: {' '.join(included)}")
    lines += [f"{_WEAKENED}: {one_line(str(finding), 1_000)}" for finding in weakened]
    reasons = dict.fromkeys(finding.reason for finding in weakened if finding.reason)
    lines += [f"{_WEAKENED}-Reason: {one_line(reason, 1_000)}" for reason in reasons]
    if body := _MISREAD.sub("> ", _CONTROL.sub("", body)).lstrip("\n").rstrip():
        ends_in_trailers = all(map(_TRAILER.fullmatch, body.rpartition("\n\n")[2].split("\n")))
        lines.insert(0, body if ends_in_trailers else f"{body}\n")
    return "\n".join((one_line(subject, MAX_SUBJECT), "", *lines, ""))


def format_sign_off(name: str, email: str) -> str:
    return f"Signed-off-by: {name} <{email}>"


def sign_off_as(text: str, name: str, email: str) -> str:
    """Put a commit's author into the line that an agent's `git commit -s` has written."""
    return text.replace(format_sign_off(*CHECKOUT_USER), format_sign_off(name, email))


def with_digest(text: str, tree: str, parents: Sequence[str]) -> str:
    """Add the trailer that ties a message to the tree and the parents of its commit."""
    return f"{text}{_DIGEST}: {_digest(tree, parents)}\n"


def _digest(tree: str, parents: Sequence[str]) -> str:
    return sha256(" ".join((tree, *parents)).encode())[:12]


def parse(text: str) -> Trailers | None:
    """Return the trailers of a commit message, or None if it is not the message of one change.

    A squash of several commits names several changes, and so gives None as well.
    """
    paragraph = text.rstrip().rpartition("\n\n")[2]
    pairs = [(match[1], match[2]) for line in paragraph.split("\n") if (match := _LINE.match(line))]
    pairs = [(key, value) for key, value in pairs if not key.startswith(_WEAKENED)]
    values = dict(pairs)
    change = values.get(_KEYS["change"], "")
    if len(values) < len(pairs) or not change.isdecimal() or text.count(f"\n{_KEYS['change']}: ") > 1:
        return None
    named = {name: values.get(key, "").strip() for name, key in _KEYS.items() if name != "change"}
    included = _INCLUDED.findall(values.get(_INCLUDES, ""))
    includes = tuple((int(number), tuple(map(int, re.findall("[0-9]+", rest)))) for number, rest in included)
    return Trailers(change=int(change), includes=includes, **named)


def strip_trailers(body: str) -> str:
    """Return a commit's body without codeconvoy's trailers, which a squash may have indented."""
    return "\n".join(line for line in body.split("\n") if not _LINE.match(line.strip()))


def text_of(commit: pygit2.Commit) -> str:
    """Return the message of a commit, whatever its encoding."""
    return commit.raw_message.decode("utf-8", "replace")


def included_in(commit: pygit2.Commit) -> dict[int, tuple[int, ...]]:
    """Return `Trailers.includes` of the merge of an update; nothing for any other commit."""
    named = parse(text_of(commit))
    return dict(named.includes) if named else {}


def base_of(commit: pygit2.Commit) -> str:
    """Return `Trailers.base`; empty if the commit has none, or a person has given it another parent."""
    named = parse(text_of(commit))
    return named.base if named and named.base in map(str, commit.parent_ids) else ""


def of_commit(commit: pygit2.Commit) -> Trailers | None:
    """Return the trailers of a commit by codeconvoy; None for other commits, and for amended or rebased
    ones."""
    text = text_of(commit)
    committer = commit.committer
    if digest := re.search(rf"\n{_DIGEST}: (\w+)", text):
        is_ours = digest[1] == _digest(str(commit.tree_id), [str(parent) for parent in commit.parent_ids])
    else:
        is_ours = (committer.raw_name, committer.raw_email) == tuple(part.encode() for part in COMMITTER)
    if is_ours:
        return parse(text)
    return None
