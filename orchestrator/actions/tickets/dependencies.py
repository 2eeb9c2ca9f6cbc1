"""Reads the `Depends-On` lines of an issue, and the state of the work that they name."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus

from codeconvoy.orchestrator.actions.pull_requests.addressing import own_words
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.schemas.ticket.seen import BlockerState
from codeconvoy.workers.git.forge.api import ForgeRefusal
from codeconvoy.workers.git.forge.hosts import ForgeHost
from codeconvoy.workers.git.forge.protocol import Forge

MAX_BLOCKERS = 20
_LINE = re.compile(r"^[ \t*_-]*depends-on[*_]*:[*_]*(.*)", re.IGNORECASE | re.MULTILINE)
_SENTENCE = re.compile(
    r"(?:^|\. )[ \t*_-]*(?:this |it )?(?:depends on|depends-on |(?:is )?blocked by)[*_:]*(.*)",
    re.IGNORECASE | re.MULTILINE,
)
_REMARK = re.compile(r"(?<!\S)\([^()]*\)")
_NAME = re.compile(r"([\w./-]*)([#!])([1-9]\d{0,9})", re.ASCII)
_PATH = re.compile(r"/(?:-/)?(issues|work_items|pulls?|merge_requests)/(\d+)(?:[/?#].*)?\Z")
_FILLERS = ("", "and", "none", "n/a", "-")
_PULL_STATES = {
    PullRequestState.OPEN: BlockerState.OPEN,
    PullRequestState.MERGED: BlockerState.MERGED,
    PullRequestState.CLOSED: BlockerState.ABANDONED,
}


def blockers_in(body: str, host: ForgeHost, repository: str) -> tuple[str, ...]:
    """Return the names of the work that an issue depends on. Raise `BadInput` rather than skip one."""
    text = own_words(re.sub("<!--.*?-->", "", body, flags=re.DOTALL))
    found = [_name_of(word, host, repository) for word in _words_of(" ".join(_LINE.findall(text)))]
    for rest in _SENTENCE.findall(text):
        with suppress(BadInput):  # in a sentence, the first other word ends the list
            for word in _words_of(rest.partition(". ")[0]):
                found += [_name_of(word, host, repository)]
    names = tuple(dict.fromkeys(found))
    if len(names) > MAX_BLOCKERS:
        raise BadInput("Depends-On", f"it has more than {MAX_BLOCKERS} entries", "Name only the last ones")
    return names


def _words_of(entries: str) -> list[str]:
    words = (word.strip("<>.") for word in re.split(r"[\s,;]+", _REMARK.sub("", entries.lower())))
    return [word for word in words if word not in _FILLERS]


def _name_of(word: str, host: ForgeHost, repository: str) -> str:
    name = word.removeprefix(f"{host.url.lower()}/")
    if path := _PATH.search(name):
        sign = "#" if path[1] in ("issues", "work_items") else "!"
        name = f"{name[: path.start()]}{sign}{path[2]}"
    parts = _NAME.fullmatch(name)
    if parts and (found := host.name_of(f"{host.url}/{parts[1] or repository}")):
        return f"{found}{parts[2]}{parts[3]}"
    reason = f"{word[:200]!r} is no issue or pull request on {host.url}"
    raise BadInput("Depends-On", reason, "Write #NUMBER, OWNER/NAME#NUMBER or a URL, as plain text")


def split_name(name: str) -> tuple[str, int]:
    """Return the repository and the number of an issue or a pull request."""
    repository, number = re.split("[#!]", name)
    return repository, int(number)


def leads_to(start: str, goal: str, blockers: Mapping[str, Sequence[str]]) -> bool:
    """Return whether one issue is another, or waits for it through any number of others."""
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
