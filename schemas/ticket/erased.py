"""Remembers the last handled label and comment of an issue whose ticket is erased.

So only later commands on that issue get an answer. The two ids are stored among the keys in the marker that
`convoy forget` or `convoy prune` writes to Kafka.
"""

from collections.abc import Iterable

from codeconvoy.schemas import ids
from codeconvoy.schemas.group.record import member_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.ticket_records import IssueProgress


def issue_keys(jobs: Iterable[JobState]) -> frozenset[str]:
    """Return a key `DIGEST EVENT COMMENT` for each job that has an issue, to be kept after the job is erased.

    The digest identifies the issue. The numbers are its last handled label event and comment.
    """
    keys = set()
    for member in filter(None, map(member_of, jobs)):
        if member.issue is not None:
            progress = member.progress.joined(member.issue.progress)
            digest = _digest_of(member.owner, member.group.name, member.issue.name)
            keys.add(f"{digest} {progress.event} {progress.comment}")
    return frozenset(keys)


def progress_in(
    keys: Iterable[str], owner: str, group: str, issues: Iterable[str]
) -> dict[str, IssueProgress]:
    """Return the last label event and comment that a group's erased jobs have handled, by issue.

    `keys` come from `issue_keys`. An issue without an erased job is left out.
    """
    names = {_digest_of(owner, group, issue): issue for issue in issues}
    found: dict[str, IssueProgress] = {}
    for key in keys:
        if issue := names.get(key.partition(" ")[0]):
            _, event, comment = key.split()
            progress = IssueProgress(event=int(event), comment=int(comment))
            found[issue] = progress.joined(found.get(issue, progress))
    return found


def _digest_of(owner: str, group: str, issue: str) -> str:
    return ids.sha256(ascii((owner, group, issue)).encode())[:32]
