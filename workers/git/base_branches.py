"""Finds the branches that a job's work is compared with: its ref, the ref's upstream, and the default one."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import pygit2

from codeconvoy.workers.git.source import Remote, Source

HEADS = "refs/heads/"
REMOTES = "refs/remotes/"
_ORIGIN = "origin"
_USUAL_DEFAULTS = ("main", "master", "trunk", "develop")


@dataclass(frozen=True, slots=True)
class BaseBranches:
    """The user's branches that an agent's checkout gets for comparisons, such as `main` and `origin/main`.

    All names are full names of refs.
    """

    tips: Mapping[str, str] = field(default_factory=dict)
    remote_heads: Mapping[str, str] = field(default_factory=dict)
    """Symbolic refs such as `refs/remotes/origin/HEAD`, with their targets."""
    upstream: str = ""


def find_base_branches(source: Source, branch: str) -> BaseBranches:
    """Return the present tips of a job's branch, of its upstream, and of the repository's default branch.

    `branch` is the short name of the job's ref, if that is a branch.
    """
    repo = source.repo
    if isinstance(source.location, Remote) or repo.is_bare:
        return _as_cloned(repo, branch)
    remote, upstream = _upstream_of(repo, branch)
    remotes = [name for name in dict.fromkeys((remote, _ORIGIN, "upstream")) if name]
    declared = {name: _declared_default(repo, name) for name in remotes}
    usual = (
        name
        for name in _USUAL_DEFAULTS
        if _tips(repo, (HEADS + name, *(f"{REMOTES}{remote}/{name}" for remote in remotes)))
    )
    default = next(filter(None, declared.values()), "") or next(usual, "")
    defaults = {name: f"{REMOTES}{name}/{declared[name] or default}" for name in remotes}
    tips = _tips(repo, (HEADS + default, HEADS + branch, *defaults.values(), upstream))
    heads = {f"{REMOTES}{name}/HEAD": ref for name, ref in defaults.items() if declared[name]}
    return BaseBranches(tips, heads, upstream if upstream in tips else "")


def _as_cloned(repo: pygit2.Repository, branch: str) -> BaseBranches:
    """Name the branches of a mirror or a bare repository as a clone of it would."""
    head = repo.references["HEAD"].target
    if isinstance(head, str):
        default = head.removeprefix(HEADS)
    else:  # a mirror knows only the commit of the remote's HEAD
        names = [*_USUAL_DEFAULTS]
        names += (raw.decode(errors="replace") for raw in sorted(repo.raw_listall_branches()))
        default = next((name for name in names if str(head) in _tips(repo, [HEADS + name]).values()), "")
    own = _tips(repo, (HEADS + default, HEADS + branch))
    origin = f"{REMOTES}{_ORIGIN}/"
    tips = own | {origin + name.removeprefix(HEADS): tip for name, tip in own.items()}
    heads = {f"{origin}HEAD": origin + default} if origin + default in tips else {}
    return BaseBranches(tips, heads, origin + branch if origin + branch in tips else "")


def _upstream_of(repo: pygit2.Repository, branch: str) -> tuple[str, str]:
    try:
        name = repo.branches.local[branch].upstream_name
        return "" if name.startswith(HEADS) else repo.config[f"branch.{branch}.remote"] or "", name
    except KeyError, ValueError, pygit2.GitError:
        return "", ""


def _declared_default(repo: pygit2.Repository, remote: str) -> str:
    """Return the branch that a remote's HEAD names, if this clone has it."""
    folder = f"{REMOTES}{remote}/"
    try:
        name = repo.references[f"{folder}HEAD"].resolve().name
    except KeyError, ValueError, pygit2.GitError:
        return ""
    if name.startswith(folder) and name != f"{folder}HEAD":
        return name.removeprefix(folder)
    return ""


def _tips(repo: pygit2.Repository, names: Iterable[str]) -> dict[str, str]:
    tips = {}
    for name in names:
        try:
            tips[name] = str(repo.references[name].peel(pygit2.Commit).id)
        except KeyError, ValueError, pygit2.GitError:
            continue
    return tips
