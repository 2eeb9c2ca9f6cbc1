"""Fetches and pushes commits between a repository and a server that need not be its own.

git runs on an empty repository that borrows the objects, so no hook of the user's repository is used, none of
its settings but a `Transport`, and none of its refs is written.
"""

import os
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import BadInput, GitUnavailable, Unreachable
from codeconvoy.workers.credentials.redact import Redactor, url_secrets
from codeconvoy.workers.git.history_cache import is_partial
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.access import Transport
from codeconvoy.workers.git.remote.push import (
    WORKFLOW_REFUSAL,
    WORKFLOW_REMEDY,
    dry_run_arguments,
    push_arguments,
)
from codeconvoy.workers.git.remote.remotes import without_login
from codeconvoy.workers.git.source import FETCH, Remote, Source, borrowed_objects
from codeconvoy.workers.git.transport.command import GitFailed, RefListing, git, scratch_repository
from codeconvoy.workers.git.transport.host_reply import HostReply
from codeconvoy.workers.git.transport.listings import shared_listing
from codeconvoy.workers.git.transport.routes import GitLogin
from codeconvoy.workers.git.trees import MAX_TREE_FILES

_ASK_SECONDS = 60.0
_PROMISOR = "convoy-promisor"
"""The server's name as a remote. git fetches with a filter only from a remote that has one."""
_LINK = re.compile(r"(?m)^remote:.*?(https?://[!-~]{1,2000})")
_RULE = re.compile(r"\bGH0(?:06|13):")
"""GitHub's codes for a refusal by branch protection, and by a ruleset."""


@dataclass(frozen=True, slots=True)
class GitServer:
    """Runs `git ls-remote`, `fetch` and `push` against one repository on a server, with its token."""

    url: str = field(repr=False)
    transport: Transport = field(default_factory=Transport)
    login: GitLogin | None = None
    """None: git uses its own credentials."""

    def branches(self, source: Source) -> dict[str, str]:
        """Return the tip of each branch.

        Raises:
            BadInput: the server refuses.
            Unavailable: it can't be reached.
        """
        return self._list(source, "--heads", "--", self.url).branches

    def default_branch(self, source: Source) -> str:
        """Return the name of the branch that the server's `HEAD` points to.

        Raises:
            BadInput, Unavailable: as `branches`, or it points to none.
        """
        head = self._list(source, "--symref", "--", self.url, "HEAD").head
        if head.startswith("refs/heads/"):
            return head.removeprefix("refs/heads/")
        reason = f"{without_login(self.url)} has no default branch"
        raise BadInput("pull_request.base", reason, "Name one: --pr-base BRANCH")

    def _list(self, source: Source, *arguments: str) -> RefListing:
        if source.location == Remote(self.url) and (listing := shared_listing(self.url)):
            return listing
        return RefListing.parse(self._git(source, "reading", ["ls-remote", *arguments], _ASK_SECONDS))

    def fetch_base(self, source: Source, base: str, branches: Mapping[str, str]) -> str:
        """Fetch the base of a pull request, which must be among the server's `branches`. Return its tip.

        Raises:
            BadInput, Unavailable: as `fetch`, or there is no such branch.
        """
        if base not in branches:
            reason = f"{without_login(self.url)} has no branch {base!a}"
            raise BadInput(
                "pull_request.base", reason, "Push it first, or name another one: --pr-base BRANCH"
            )
        self.fetch(source, base, branches[base])
        return branches[base]

    def fetch(self, source: Source, branch: str, tip: str) -> None:
        """Add the commits of a branch to the repository if it lacks their tip, and all files of that tip.

        Raises:
            BadInput, Unavailable: as `branches`, or the branch was rewritten since `tip` was read.
        """
        if tip not in source.repo:
            self._git(source, "reading", ["fetch", *FETCH, "--", self.url, f"refs/heads/{branch}"])
        if tip not in source.repo:
            raise GitUnavailable("git remote", f"{branch!a} was rewritten while it was read", "Try again")
        if is_partial(common_directory(source.repo.path)):
            self.fetch_files(source, [tip])

    def fetch_files(self, source: Source, commits: Sequence[str]) -> None:
        """Fetch what a partial clone lacks of some commits, as git itself does for a checkout.

        Raises:
            BadInput, Unavailable: as `branches`.
        """
        for _ in ("trees", "blobs"):
            if missing := missing_objects(source.repo, commits):
                # With a filter, git marks the pack as part of a partial clone.
                arguments = ["fetch", *FETCH, "--filter=blob:none", "--stdin", "--", _PROMISOR]
                self._git(source, "reading", arguments, wanted=missing)

    def check_push(self, source: Source, branch: str) -> None:
        """Check for write access. Nothing is sent, so the server's hooks and branch rules don't run.

        Raises:
            BadInput, Unavailable: as `branches`.
        """
        self._git(source, "pushing to", dry_run_arguments(self.url, branch, source.commit), _ASK_SECONDS)

    def push(self, source: Source, branch: str, current: str | None, tip: str) -> str:
        """Move a branch from `current` to `tip`. Return the link that the server prints, if any.

        Raises:
            BadInput, Unavailable: as `branches`. A branch that has moved meanwhile is refused.
        """
        arguments = push_arguments(self.url, branch, current, tip)
        link = _LINK.search(self._git(source, "pushing to", arguments))
        if link:
            return link[1]
        return ""

    def _git(
        self,
        source: Source,
        doing: str,
        arguments: Sequence[str],
        seconds: float = 600.0,
        wanted: Sequence[str] = (),
    ) -> str:
        """Run git with the server's login. `wanted` are the ids of single objects to fetch."""
        try:
            return self._run(source, arguments, seconds, wanted)
        except GitFailed as failed:
            redact = Redactor(url_secrets(self.url))
            if failed.reply is not HostReply.REFUSED:
                raise Unreachable(
                    "git remote", redact(failed.reason), "Check the network and the server" + self._ignored()
                ) from failed
            reason = f"{doing} {without_login(self.url)} is refused:\n{redact(failed.output)}\n"
            raise failed.refusal("pull_request", reason, self._remedy(failed.output)) from failed

    def _run(self, source: Source, arguments: Sequence[str], seconds: float, wanted: Sequence[str]) -> str:
        variables = _objects_of(source.repo)
        config: dict[str, str] = {}
        if wanted:
            # A server leaves out the files of each commit that the client says it has.
            config = {f"remote.{_PROMISOR}.url": self.url, "fetch.negotiationAlgorithm": "noop"}
        with scratch_repository() if wanted else _borrowing(source) as scratch:
            with (scratch / "config").open("a", errors="surrogateescape") as file:
                file.write(self.transport.config_file(has_token=self.login is not None))
            command = partial(
                git,
                scratch,
                arguments,
                deadline=seconds,
                given="".join(f"{oid}\n" for oid in wanted).encode(),
                with_errors=True,
                directory=self.transport.directory,
            )
            if self.login:
                return self.login.run(command, config, variables)
            return command(config=config, further=variables)

    def _remedy(self, output: str) -> str:
        if WORKFLOW_REFUSAL.search(output):
            return f"{WORKFLOW_REMEDY}. If a fork only lags behind, sync it"
        if _RULE.search(output):
            return "Meet the repository's rule that is quoted above, or ask an administrator to change it"
        whose = "the token" if self.login else "git's credentials"
        fork = ". Without write access, push to a fork: --pr-fork REMOTE"
        return f"Check the rights of {whose}{self._ignored() or fork}"

    def _ignored(self) -> str:
        if not self.transport.ignored:
            return ""
        return (
            f". The clone's {', '.join(self.transport.ignored)} is ignored except on its owner's fleet: "
            "set it in the git worker's global configuration"
        )


def _objects_of(repo: pygit2.Repository) -> dict[str, str]:
    """Return the variables with which git reads and writes the objects of a repository."""
    return {"GIT_OBJECT_DIRECTORY": str(common_directory(repo.path) / "objects")}


def missing_objects(repo: pygit2.Repository, commits: Sequence[str]) -> list[str]:
    """Return the ids of the trees and blobs of these commits that a partial clone lacks.

    Objects below a missing tree are only found after that tree was fetched. The list is empty if more are
    missing than a checkout may have files, since the download would only delay that refusal.
    """
    trees = {str(repo[commit].peel(pygit2.Commit).tree_id) for commit in commits}
    missing = {tree for tree in trees if tree not in repo}
    variables = _objects_of(repo)
    variables["GIT_ALTERNATE_OBJECT_DIRECTORIES"] = os.pathsep.join(map(str, borrowed_objects(repo)))
    with scratch_repository() as scratch:
        arguments = ["rev-list", "--objects", "--quiet", "--missing=print", "--stdin"]
        listed = git(scratch, arguments, given="\n".join(trees - missing).encode(), further=variables)
    missing.update(re.findall(r"(?m)^\?(\w+)", listed))
    return sorted(missing) if len(missing) <= MAX_TREE_FILES else []


@contextmanager
def _borrowing(source: Source) -> Iterator[Path]:
    """Yield an empty repository that knows the source's commit, so that a fetch gets only newer ones."""
    with scratch_repository() as scratch:
        (scratch / "refs" / "heads" / "known").write_text(f"{source.commit}\n")
        if (shallow := common_directory(source.repo.path) / "shallow").exists():
            shutil.copy(shallow, scratch)
        yield scratch
