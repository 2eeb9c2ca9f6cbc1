"""Lists the branches, the tags and the `HEAD` of a remote repository.

`git ls-remote` can ask for all refs, or only for branches and tags, in which case it gets no `HEAD`. A forge
keeps a ref for each past pull request, so the whole list can have megabytes. For such a repository, the
default branch is remembered for 15 minutes, and only branches and tags are listed meanwhile.
"""

import os
import time
from pathlib import Path

from codeconvoy.workers.git.transport.command import LS_REMOTE_SECONDS, RefListing
from codeconvoy.workers.git.transport.routes import Route

MIRRORED = ("refs/heads/", "refs/tags/")
MANY_REFS = 500
HEAD_SECONDS = 900.0
_NO_REPOSITORY = Path(os.devnull)
"""A git directory that keeps git from reading the settings of a repository around the working directory."""
_known_heads: dict[str, tuple[str, float]] = {}
"""The default branch of each URL that has many other refs, and the time until which it is used."""


def remote_refs(route: Route, deadline: float = LS_REMOTE_SECONDS) -> RefListing:
    """List a remote's branches, its tags and its `HEAD`.

    Raises:
        GitFailed: git could not list them.
        Unavailable: there is no git, or the remote did not answer in time.
    """

    def ask(version: str, *options: str) -> RefListing:
        arguments = ["ls-remote", *options, "--", route.url]
        config = {"protocol.version": version}
        return RefListing.parse(route.run(_NO_REPOSITORY, arguments, deadline=deadline, config=config))

    head, until = _known_heads.get(route.url, ("", 0.0))
    if head and time.time() < until:
        refs = ask("2", "--heads", "--tags").refs
        if head in refs:
            return RefListing({**refs, "HEAD": refs[head]}, head)
    whole = ask("0", "--symref")
    if not whole.refs:  # git lists nothing if the server answers in version 2 all the same
        whole = ask("2", "--symref")
    refs = {name: oid for name, oid in whole.refs.items() if name == "HEAD" or name.startswith(MIRRORED)}
    if len(whole.refs) - len(refs) >= MANY_REFS:
        _known_heads[route.url] = whole.head, time.time() + HEAD_SECONDS
    return RefListing(refs, whole.head)
