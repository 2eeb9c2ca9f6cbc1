"""Writes commits again under the user's identity, and signs them.

`git fast-import` can do neither in one pass: a signature, and the digest by which codeconvoy recognises a
commit that has another author, both cover the id of the tree that it is still building.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.errors import BadInput, Exhausted, Unavailable
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.transport.command import GitFailed, git, scratch_repository
from codeconvoy.workers.git.trees import EMPTY_TREE
from codeconvoy.workers.git.writing.identity import Identity, Person

_SIGN_SECONDS = 60.0
"""The time limit for signing: enough to enter a passphrase, or to touch a hardware key."""
_REMEDY = "Unlock the key in gpg-agent or ssh-agent, or correct user.signingKey or CONVOY_GIT_SIGNING_KEY"


class _Commit(NamedTuple):
    """The parts of a commit that is about to be written."""

    author: pygit2.Signature
    committer: pygit2.Signature
    message: str
    tree: str
    parents: list[str]


def recommit(
    repo: pygit2.Repository, scratch: Path, objects: Path, parent: str, tip: str, identity: Identity
) -> str:
    """Rewrite the commits after `parent` up to `tip` with the user's name and signature. Return the tip.

    git runs in the empty repository `scratch`.

    Raises:
        BadInput: signing failed.
    """
    if identity == Identity():
        return tip
    drafts = []
    while tip != parent:
        drafts.append(repo[tip].peel(pygit2.Commit))
        tip = str(drafts[-1].parent_ids[0])
    for draft in reversed(drafts):
        tree = str(draft.tree_id)
        parents = [tip, *map(str, draft.parent_ids[1:])]
        commit = _Commit(
            _signature(identity.author, draft.author),
            _signature(identity.committer, draft.committer),
            trailers.with_digest(draft.message, tree, parents),
            tree,
            parents,
        )
        if identity.signing:
            tip = _sign(scratch, objects, commit, identity.signing)
        else:
            tip = str(repo.create_commit(None, *commit))
    return tip


def check_signing(identity: Identity) -> None:
    """Sign a throwaway commit, so that a key that can't be used is found before any agent is paid.

    Raises:
        BadInput: signing failed.
    """
    if identity.signing:
        committer = pygit2.Signature(*(identity.committer or trailers.COMMITTER))
        commit = _Commit(committer, committer, "Check the signing key\n", EMPTY_TREE, [])
        with scratch_repository() as scratch:
            _sign(scratch, scratch / "objects", commit, identity.signing)


def _signature(person: Person | None, default: pygit2.Signature) -> pygit2.Signature:
    if person is None:
        return default
    return pygit2.Signature(person.name, person.email, default.time, 0)


def _sign(scratch: Path, objects: Path, commit: _Commit, signing: Mapping[str, str]) -> str:
    """Write a signed commit to an object directory. Returns its id."""
    environment = {"GIT_OBJECT_DIRECTORY": str(objects)}
    for role, person in (("AUTHOR", commit.author), ("COMMITTER", commit.committer)):
        environment[f"GIT_{role}_NAME"] = person.name
        environment[f"GIT_{role}_EMAIL"] = person.email
        environment[f"GIT_{role}_DATE"] = f"@{person.time} +0000"
    parents = (part for parent in commit.parents for part in ("-p", parent))
    try:
        return git(
            scratch,
            ["commit-tree", "--gpg-sign", *parents, commit.tree],
            deadline=_SIGN_SECONDS,
            given=commit.message.encode(),
            further=environment,
            config={**signing, "i18n.commitEncoding": "UTF-8"},
        ).strip()
    except Exhausted:
        raise
    except (GitFailed, Unavailable) as failed:
        raise BadInput("signing", f"commits can't be signed: {failed.reason}", _REMEDY) from failed
