"""Asks git whether a pull request lacks commits of its base. A forge's own flag lags behind each push."""

from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.forge.base_branch import fetch_base
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.source import open_source


def fetch_unmerged_tips(
    workspace: Base, settings: PullRequestSpec, cache: Path, environment: Mapping[str, str]
) -> tuple[str, ...]:
    """Return the server's tips of a pull request and of its base; nothing if the first contains the second.

    Raises:
        BadInput: the repository or a branch does not exist, or there is no access to it.
        Unavailable: a server can't be reached.
    """
    source = open_source(workspace.repository, "HEAD", cache)
    base = fetch_base(source, settings, environment, follows_user=True)
    pushed = replace(base.wanted, remote=base.wanted.fork, base=workspace.branch)
    head = fetch_base(source, pushed, environment, follows_user=True)
    tips = (head.source.commit, base.source.commit)
    if contains(source.repo, *tips):
        return ()
    return tips
