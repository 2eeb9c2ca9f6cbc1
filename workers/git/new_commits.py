"""Writes the messages that tell an agent, or a job's user, which commits a branch has gained or lost."""

from collections.abc import Collection, Sequence, Set
from itertools import islice
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.git.base_branches import find_base_branches
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trailers import of_commit, one_line, strip_trailers, text_of
from codeconvoy.workers.git.trees import changed_paths
from codeconvoy.workers.runtime.projection.protocol import Change

_SEARCHED = 200
_SHOWN = 8
_MESSAGE_CHARS = 600
_NAMED_FILES = 5
_NAMED_COMMITS = 3
_SUBJECT_CHARS = 72


class ChoiceWording(NamedTuple):
    """The wording for an agent after the user has dropped, postponed or put first the goals of others."""

    request: str
    label: str
    """Begins the title of the resulting difference, on conflict markers and above diffs."""


_ADAPTED = "Other agents may have adapted their files or renamed them, so look at your copy again."
_WITHOUT = (
    "Make your goal work without the changes below, on which it was built: the user has {} them. Your own "
    "edits may still hold their lines, on your side of a conflict or in code that you have moved or copied. "
    f"Take them back there too. {_ADAPTED}"
)
DROPPED = ChoiceWording(_WITHOUT.format("dropped"), "The removal of dropped work")
POSTPONED = ChoiceWording(_WITHOUT.format("postponed"), "The removal of postponed work")
PUT_BEFORE = ChoiceWording(
    "Make your goal build on the changes below, and leave them as they are. The user has put them before "
    f"yours. {_ADAPTED}",
    "Work that was put before yours",
)


def describe_new_commits(
    repo: pygit2.Repository, ref: str, tip: str, known: Sequence[str], paths: Collection[str]
) -> str:
    """Return the prompt that asks an agent to adapt its work to the new commits on the user's branch.

    It lists the commits of `tip` that are not in the history of `known`. Those that edit the agent's `paths`
    come first.
    """
    edits = _new_edits(repo, tip, known)
    edits.sort(key=lambda edit: edit[1].isdisjoint(paths))
    request = (
        f"Adapt your work to the user's branch {ref}, which has changed since. Keep the intent of both: "
        "don't undo the user's changes."
    )
    if not edits:
        return f"{request} It was reset to {tip[:12]}, so it lacks commits that your work builds on."
    entries = [_entry(commit, edited) for commit, edited in edits[:_SHOWN]]
    more = ["… and more: see `git log`"] if edits[_SHOWN:] else []
    return "\n".join((f"{request} Your copy now has these commits:", *entries, *more))


def describe_changes(choice: ChoiceWording, changes: Sequence[Change]) -> tuple[str, str]:
    """Return a prompt that asks an agent to adapt to other goals' changes, and a one-line title for it.

    `choice` is what the user has done with those changes, such as dropping them.
    """
    names = first_names([one_line(change.summary, _SUBJECT_CHARS) for change in changes], _NAMED_COMMITS)
    lines = [choice.request]
    lines += [f"* {one_line(change.summary, _MESSAGE_CHARS)}" for change in changes[:_SHOWN]]
    if further := changes[_SHOWN:]:
        lines.append(f"… and {len(further)} more")
    return "\n".join(lines), f"{choice.label}: {names}"


def describe_pushed_commits(repo: pygit2.Repository, tip: str, known: Sequence[str]) -> str:
    """Return the prompt that asks an agent to adapt commits which a person has pushed, and lists them.

    Those are the commits of `tip` that are not in the history of `known`, except codeconvoy's own.
    """
    edits = _new_edits(repo, tip, known) if tip in repo else []
    entries = [
        f"{_entry(commit, edited)}\n  Author: {_author_of(commit)}"
        for commit, edited in edits
        if of_commit(commit) is None
    ]
    request = (
        "This time, the edits that are called yours are not your own. A person has pushed the commits below, "
        "and your task is to make them fit the commits above. Keep that person's wording and intent, and "
        "change only what has to change."
    )
    return "\n".join((request, *entries[:_SHOWN]))


def name_new_commits(repo: pygit2.Repository, tip: str, known: Sequence[str], paths: Collection[str]) -> str:
    """Return one line that names the user's new commits which edit `paths`; empty if there are none.

    A commit is new if it is in the history of `tip`, and not in that of `known`.
    """
    names = []
    for commit, edited in _new_edits(repo, tip, known):
        if not edited.isdisjoint(paths):
            subject = text_of(commit).partition("\n")[0]
            names.append(f"commit {str(commit.id)[:12]}: {one_line(subject, _SUBJECT_CHARS)}")
    if names:
        return f"The user's {first_names(names, _NAMED_COMMITS)}"
    return ""


def _new_edits(
    repo: pygit2.Repository, tip: str, known: Sequence[str]
) -> list[tuple[pygit2.Commit, Set[str]]]:
    recent = islice(walk(repo, tip, [commit for commit in known if commit in repo]), _SEARCHED)
    return [(commit, changed_paths(commit)) for commit in recent if len(commit.parent_ids) <= 1]


def _author_of(commit: pygit2.Commit) -> str:
    return one_line(commit.author.raw_name.decode("utf-8", "replace"), _SUBJECT_CHARS)


def _entry(commit: pygit2.Commit, paths: Collection[str]) -> str:
    subject, _, body = text_of(commit).partition("\n")
    files = one_line(first_names(sorted(paths), _NAMED_FILES), _MESSAGE_CHARS)
    heading = f"* {str(commit.id)[:12]} {one_line(subject, _MESSAGE_CHARS)} ({files})"
    return f"{heading}\n  {one_line(strip_trailers(body), _MESSAGE_CHARS)}".rstrip()


def describe_behind(source: Source, ref: str) -> str:
    """Return a sentence if the job's commit is behind the upstream of its branch. Nothing is fetched."""
    branches = find_base_branches(source, ref)
    if not branches.upstream:
        return ""
    _, behind = source.repo.ahead_behind(source.commit, branches.tips[branches.upstream])
    if not behind:
        return ""
    upstream = branches.upstream.removeprefix("refs/remotes/").removeprefix("refs/heads/")
    commits = "1 commit" if behind == 1 else f"{behind:,} commits"
    return f"{ref} is {commits} behind {upstream}. To build on that: git pull, then convoy update"
