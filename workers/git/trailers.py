"""Messages of published commits. One trailer names the workspace, the change and its task:

    Convoy: shop-main-1a2b3c4d 3:0db33d96 digest=5f1c0e2a9b7d

A commit that `apply` makes of several has no workspace, and names all their changes. A workspace of a release
before 0.10.0 keeps a line for each value, such as `Convoy-Change: 3`, since its log must give the same ids.

Amending or rebasing a commit keeps its trailers, so these alone don't show that codeconvoy wrote it. A commit
under a user's name has a digest, a hash of its tree and parents: it is a person's commit as soon as either
differs. A commit without a digest counts only under codeconvoy's own name as the committer.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import pygit2

from codeconvoy.schemas.ids import SHORT_ID, sha256
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.votes import PERSON

EMAIL_DOMAIN = "codeconvoy.invalid"
COMMITTER = ("codeconvoy", f"codeconvoy@{EMAIL_DOMAIN}")
"""Name and address of the committer if no identity is configured."""
CHECKOUT_USER = ("agent", "agent@localhost")
"""Name and address in a checkout's git configuration. Only the git worker knows the real author."""
MAX_SUBJECT = 120

_HASH_CHARS = 12
_LINE = re.compile(r"(Convoy(?:-[A-Za-z-]+)?): (.*)\Z")
_SHORT = re.compile(r"\n[ \t]*Convoy: (.*)")
"""Finds our trailer, also in the message of `git merge --squash`, which indents it."""
_SHORT_VALUES = re.compile(
    r"(?P<workspace>[^\s:]+) (?P<change>[0-9]{1,12}):(?P<task>\S*)(?: by=(?P<role>\w+))?"
    r"(?: includes=(?P<includes>\S+))?(?: base=(?P<base>\w+))?(?: digest=(?P<digest>\w+))?"
)
_NAMED = re.compile(r"(?<!\S)([0-9]{1,12}):(\S*)")
_TASK = re.compile(r"^\s*Convoy-Task: (\S+)$", re.MULTILINE)
_CHANGE = re.compile(r"^\s*Convoy-Change: (\d+)$", re.MULTILINE)
_UNPRINTABLE = re.compile(r"[\x00-\x20\x7f-\xa0\u2028\u2029\ud800-\udfff]+")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")
_MISREAD = re.compile(r"(?im)^(?=Convoy-[a-z-]+\s*:|---(?:\s|$))")
"""Lines of a body that git would take for one of our trailers, or for the end of the message."""
_MISREAD_AS_SHORT = re.compile(r"(?im)^(?=[ \t]*Convoy\s*:)")
_REVIEWED = re.compile(r"(?im)^(?=Reviewed-by\s*:)")
_TRAILER = re.compile(r"[A-Za-z0-9-]+: .+")
_INCLUDED = re.compile(r"([0-9]{1,12})((?:[=+][0-9]{1,12})*)")
_WEAKENED = "Convoy-Weakened"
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
    "includes": "Convoy-Includes",
    "digest": "Convoy-Digest",
}
"""The long trailers, by the fields of `Trailers`."""

type NamedChange = tuple[str, int | None]
"""The short id of a task, with the number of its change; None stands for all of them."""

type Included = tuple[tuple[int, tuple[int, ...]], ...]
"""Numbers of changes, each with those of the changes that it carries. Written as `3,4=1+2`."""


@dataclass(frozen=True, slots=True)
class Trailers:
    """The values in a commit's `Convoy` trailers: the workspace, change and task that it belongs to.

    Only the long form from before 0.10.0 has the job, the agent, the strategy, the check, and whole ids.
    """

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
    digest: str = ""


def is_by_hand(trailers: Trailers) -> bool:
    """Return whether a commit's trailers mark a person's change outside any job, such as a resolution."""
    return trailers.role == PERSON and not trailers.job


def short_task(task_id: str) -> str:
    return _UNPRINTABLE.sub("-", task_id[:SHORT_ID])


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
    *,
    is_short: bool = True,
) -> str:
    """Return the whole message of a commit. Trailers at the end of the body, such as a sign-off, stay
    trailers."""
    lines = [f"Reviewed-by: {reviewer}" for reviewer in reviewers]
    if reviewers:  # an author can't add to them
        body = _REVIEWED.sub("> ", _CONTROL.sub("", body))
    findings = [f"{_WEAKENED}: {one_line(str(finding), 1_000)}" for finding in weakened]
    included = [
        f"{copy}={'+'.join(map(str, originals))}".rstrip("=") for copy, originals in trailers.includes
    ]
    if is_short:
        body = _MISREAD_AS_SHORT.sub("> ", _CONTROL.sub("", body))
        role = PERSON if is_by_hand(trailers) else ""
        values = {"by": role, "includes": ",".join(included), "base": trailers.base[:_HASH_CHARS]}
        further = "".join(f" {key}={value}" for key, value in values.items() if value)
        lines += [*findings, f"Convoy: {trailers.workspace} {_format_change(trailers)}{further}"]
    else:
        values = {name: one_line(str(getattr(trailers, name)), 1_000) for name in _KEYS}
        values["includes"] = " ".join(included)
        lines += [f"{_KEYS[name]}: {value}" for name, value in values.items() if value]
        reasons = dict.fromkeys(finding.reason for finding in weakened if finding.reason)
        lines += [*findings, *(f"{_WEAKENED}-Reason: {one_line(reason, 1_000)}" for reason in reasons)]
    if body := _MISREAD.sub("> ", _CONTROL.sub("", body)).lstrip("\n").rstrip():
        ends_in_trailers = all(map(_TRAILER.fullmatch, body.rpartition("\n\n")[2].split("\n")))
        lines.insert(0, body if ends_in_trailers else f"{body}\n")
    return "\n".join((one_line(subject, MAX_SUBJECT), "", *lines, ""))


def _format_change(trailers: Trailers) -> str:
    return f"{trailers.change}:{short_task(trailers.task)}"


def summarize_trailers(texts: Sequence[str], squashed: str = "") -> list[str]:
    """Return the `Convoy` trailer lines for one commit that replaces those with the messages `texts`.

    `squashed` is the id of a commit whose whole history the new commit replaces, too.
    """
    lines = (line for text in texts for line in text.split("\n"))
    summary = list(dict.fromkeys(line for line in lines if line.startswith(f"{_WEAKENED}: ")))
    values = [_format_change(trailers) for trailers in map(parse, texts) if trailers]
    if squashed:
        values.append(f"squash={squashed}")
    if values:
        summary.append(f"Convoy: {' '.join(values)}")
    return summary


def join_messages(texts: Sequence[str]) -> str:
    """Return the message of one commit for several. The first gives the title, and trailers go last."""
    paragraphs = []
    others: list[str] = []
    for text in texts:
        prose, _, last = strip_trailers(text).strip().rpartition("\n\n")
        if prose and all(map(_TRAILER.fullmatch, last.split("\n"))):
            others += last.split("\n")
            last = ""
        paragraphs.append(f"{prose}\n\n{last}".strip())
    # A reviewer of one part has not approved the whole.
    kept = (line for line in others if not _REVIEWED.match(line) or others.count(line) >= len(texts))
    lines = [*dict.fromkeys(kept), *summarize_trailers(texts), ""]
    return "\n\n".join((*dict.fromkeys(paragraphs), "\n".join(lines)))


def format_sign_off(name: str, email: str) -> str:
    return f"Signed-off-by: {name} <{email}>"


def sign_off_as(text: str, name: str, email: str) -> str:
    """Put a commit's author into the line that an agent's `git commit -s` has written."""
    return text.replace(format_sign_off(*CHECKOUT_USER), format_sign_off(name, email))


def with_digest(text: str, tree: str, parents: Sequence[str]) -> str:
    """Add `digest=`, a hash of the commit's tree and parents, to the trailers of a commit message."""
    digest = _digest(tree, parents)
    if f"\n{_KEYS['change']}: " in text:
        return f"{text}{_KEYS['digest']}: {digest}\n"
    return f"{text.rstrip()} digest={digest}\n"


def _digest(tree: str, parents: Sequence[str]) -> str:
    return sha256(" ".join((tree, *parents)).encode())[:_HASH_CHARS]


def parse(text: str) -> Trailers | None:
    """Return the trailers of a commit message, or None if it is not the message of one change.

    A squash of several commits names several changes, and so gives None as well.
    """
    paragraph = text.rstrip().rpartition("\n\n")[2]
    pairs = [(match[1], match[2]) for line in paragraph.split("\n") if (match := _LINE.match(line))]
    short = _SHORT_VALUES.match(dict(pairs).get("Convoy", ""))
    pairs = [(key, value) for key, value in pairs if key in _KEYS.values()]
    values = dict(pairs)
    long_trailers = text.count(f"\n{_KEYS['change']}: ")
    if short and not long_trailers and len(_SHORT.findall(text)) == 1:
        named = short.groupdict("")
    else:
        named = {name: values.get(key, "").strip() for name, key in _KEYS.items()}
    change = named.pop("change")
    if len(values) < len(pairs) or not change.isdecimal() or long_trailers > 1:
        return None
    included = _INCLUDED.findall(named.pop("includes"))
    includes = tuple((int(number), tuple(map(int, re.findall("[0-9]+", rest)))) for number, rest in included)
    return Trailers(change=int(change), includes=includes, **named)


def named_changes(commits: Iterable[pygit2.Commit]) -> set[NamedChange]:
    """Return the changes that some commits name anywhere in their messages, as copies and squashes do."""
    changes: set[NamedChange] = set()
    for text in map(text_of, commits):
        for line in _SHORT.findall(text):
            changes.update((task, int(number)) for number, task in _NAMED.findall(line))
        tasks = [short_task(task) for task in _TASK.findall(text)]
        numbers = [int(number) for number in _CHANGE.findall(text)]
        if len(numbers) == len(tasks):
            changes.update(zip(tasks, numbers, strict=True))
        else:
            changes.update((task, None) for task in tasks)
    return changes


def is_named(task_id: str, number: int, changes: set[NamedChange]) -> bool:
    return any((short_task(task_id), named) in changes for named in (number, None))


def strip_trailers(body: str) -> str:
    """Return a commit's body without codeconvoy's trailers, which a squash may have indented."""
    return "\n".join(line for line in body.split("\n") if not _LINE.match(line.strip()))


def text_of(commit: pygit2.Commit) -> str:
    """Return the message of a commit, whatever its encoding."""
    return commit.raw_message.decode("utf-8", "replace")


def included_in(commit: pygit2.Commit) -> dict[int, tuple[int, ...]]:
    """Return the numbers of the changes that an update's merge commit includes; empty for other commits.

    Each number maps to those of the earlier changes that it carries.
    """
    named = parse(text_of(commit))
    return dict(named.includes) if named else {}


def base_of(commit: pygit2.Commit) -> str:
    """Return the id of the parent that a commit names in its trailer `base=`: the user's commit before it.

    The result is empty if there is no such trailer, or if a person has given the commit another parent.
    """
    named = parse(text_of(commit))
    if named is None or not named.base:
        return ""
    return next((parent for parent in map(str, commit.parent_ids) if parent.startswith(named.base)), "")


def of_commit(commit: pygit2.Commit) -> Trailers | None:
    """Return the trailers of a commit by codeconvoy; None for other commits, and for amended or rebased
    ones."""
    named = parse(text_of(commit))
    committer = commit.committer
    if named and named.digest:
        is_ours = named.digest == _digest(str(commit.tree_id), [str(parent) for parent in commit.parent_ids])
    else:
        is_ours = (committer.raw_name, committer.raw_email) == tuple(part.encode() for part in COMMITTER)
    if is_ours:
        return named
    return None
