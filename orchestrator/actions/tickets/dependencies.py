"""Reads the blockers of an issue, and their state."""

import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.ticket.seen import BlockerState
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.forge.hosts import ForgeHost
from codeconvoy.workers.forge.protocol import Forge, ForgeIssue
from codeconvoy.workers.forge.relations import find_blockers

MAX_BLOCKERS = 20
_UNCLEAR_CHARS = 100
_NAME = re.compile(r"([\w./-]*)([#!])([1-9]\d{0,9})", re.ASCII)
_PATH = re.compile(r"/(?:-/)?(issues|work_items|pulls?|merge_requests)/(\d+)(?:[/?#].*)?\Z")
_PULL_STATES = {
    PullRequestState.OPEN: BlockerState.OPEN,
    PullRequestState.MERGED: BlockerState.MERGED,
    PullRequestState.CLOSED: BlockerState.ABANDONED,
}


async def read_blockers(forge: Forge, issue: ForgeIssue, host: ForgeHost, repository: str) -> tuple[str, ...]:
    """Return the issues and pull requests that an issue waits for, as names such as `acme/shop#12`.

    They come from lines such as `Blocked by #12` in its text, and from the forge's own list of blockers.
    """
    related = [url or "a hidden issue" for url in await forge.issue_blockers(issue)]
    entries = (*find_blockers(issue.body), *related)
    names = tuple(dict.fromkeys(_resolve(entry, host, repository) for entry in entries))
    if len(names) > MAX_BLOCKERS:
        raise BadInput("issue", f"it has more than {MAX_BLOCKERS} blockers", "Name only the last ones")
    return names


def find_named_work(text: str, issue_name: str) -> list[str]:
    """Return the other issues and pull requests of an issue's repository that a text names, as in `#12`."""
    repository, _ = split_name(issue_name)
    found = _NAME.findall(text.lower())
    names = (f"{repository}{sign}{number}" for place, sign, number in found if place in ("", repository))
    return [name for name in dict.fromkeys(names) if name != issue_name][:MAX_BLOCKERS]


def is_unclear(name: str) -> bool:
    """Return whether a blocker's name is free text in backticks, and not an issue or a pull request.

    A person has to decide about such a blocker.
    """
    return name.startswith("`")


def _resolve(entry: str, host: ForgeHost, repository: str) -> str:
    name = entry.lower().removeprefix(f"{host.url.lower()}/")
    if path := _PATH.search(name):
        sign = "#" if path[1] in ("issues", "work_items") else "!"
        name = f"{name[: path.start()]}{sign}{path[2]}"
    parts = _NAME.fullmatch(name)
    if parts and (found := host.name_of(f"{host.url}/{parts[1] or repository}")):
        return f"{found}{parts[2]}{parts[3]}"
    words = " ".join(re.findall(r"[\w#!./:'-]+", entry))  # anybody's text, which our comments repeat
    return f"`{words[:_UNCLEAR_CHARS]}`"


def split_name(name: str) -> tuple[str, int]:
    """Return the repository and the number of an issue or a pull request."""
    repository, number = re.split("[#!]", name)
    return repository, int(number)


def leads_to(start: str, goal: str, blockers: Mapping[str, Sequence[str]]) -> bool:
    """Return whether the issue `start` is the issue `goal`, or waits for it through a chain of `blockers`."""
    reached = [start]
    for name in reached:
        reached += [blocker for blocker in blockers.get(name, ()) if blocker not in reached]
    return goal in reached


async def read_blocker(forge: Forge, name: str) -> BlockerState:
    _, number = split_name(name)
    try:
        issue = None if "!" in name else await forge.issue(number)
        if issue is None or issue.is_pull_request:
            return _PULL_STATES[(await forge.pull_request(number)).state]
    except ForgeRefusal as refusal:
        if refusal.lacks_right or refusal.status == HTTPStatus.GONE:
            return BlockerState.MISSING
        raise
    if issue.is_open:
        return BlockerState.OPEN
    return BlockerState.MERGED if await forge.has_merged_work(issue) else BlockerState.ABANDONED
