"""The server side of a workspace with a pull request: the base branch, the pushed branch, and the forge."""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property

import pygit2

from codeconvoy.schemas.errors import BadInput, CheckedOut
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.forge.markdown import marker
from codeconvoy.workers.forge.protocol import PullRequest
from codeconvoy.workers.forge.servers import PullRequestServers, open_servers
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.remote.outgoing import check_outgoing, is_uncommitted_work, newest_pushed
from codeconvoy.workers.git.remote.remotes import branch_on_server, find_target
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.publish import branch_tip, confirm_tip, move_branch
from codeconvoy.workers.result.resets import former_bases
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


def link_of(view: WorkspaceView) -> PullRequestLink:
    return (view.published.pull_request if view.published else None) or PullRequestLink()


@dataclass(frozen=True, slots=True)
class GroupStart:
    """The branch on the remote, and its tip, on which one job of a group builds.

    It is the branch that the job's ref names if the remote has that, and otherwise the pull request's base. A
    group publishes only its own work, so commits that exist only in a clone never count.
    """

    branch: str
    tip: str


@dataclass(frozen=True)
class PullRequestRemote(PullRequestServers):
    """Fetches and pushes the branch of a job's pull request, and finds the pull request on the forge.

    An instance serves one task, and has the tips of the remotes' branches as they were when that task began.
    """

    access: WorkspaceAccess
    branches: Mapping[str, str]
    """The tips of that repository's branches."""
    base_tip: str
    base_branches: Mapping[str, str]
    """The tips of the branches in the repository that has the base."""
    group_start: GroupStart | None = None
    """None unless the job belongs to a group."""

    @property
    def base_source(self) -> Source:
        """The job's repository (`source`), with the tip of the remote's base branch as its commit."""
        return replace(self.source, commit=self.base_tip)

    @property
    def _tips(self) -> list[str]:
        return [*self.base_branches.values(), *self.branches.values()]

    @cached_property
    def pushed_start(self) -> str:
        """The newest commit of the job's ref that the remote has, so that unpushed commits are left out.

        A commit made by `--include-uncommitted` is returned as it is, since `check_branch` refuses it unless
        the user has allowed it.
        """
        repo = self.source.repo
        commit = self.source.commit
        if not self.is_local or is_uncommitted_work(repo[commit].peel(pygit2.Commit)):
            return commit
        return newest_pushed(repo, commit, self._tips) or commit

    @property
    def newest_source(self) -> Source:
        """The job's repository, at the commit on which new work for the pull request should build.

        For a job of a group, that is `group_start`. Otherwise it is `pushed_start`, or the tip of the
        remote's base branch if the user's clone is behind that.
        """
        if self.group_start:
            return replace(self.source, commit=self.group_start.tip)
        if self.is_local and contains(self.source.repo, self.base_tip, self.pushed_start):
            return self.base_source
        return replace(self.source, commit=self.pushed_start)

    def source_to_merge(self, view: WorkspaceView, *, is_update: bool) -> Source:
        """Return the repository at the commit to merge into a named workspace that already has changes.

        An update merges the remote's base branch, and other jobs merge `newest_source`. A job that fixes
        feedback on the pull request merges nothing new, so it gets the commit that the workspace began with.
        """
        if is_update:
            return self.base_source
        newest = self.newest_source
        is_rewritten = self.group_start and not contains(newest.repo, newest.commit, view.base.commit)
        if self.wanted.feedback or is_rewritten:  # reviewers expect only the fix
            return replace(newest, commit=view.base.commit)
        return newest

    async def check_branch(self, view: WorkspaceView, tip: str) -> None:
        """Refuse to push `tip` for a pull request if, for example, it builds on the user's unpushed commits.

        Raises: BadInput: `tip` must not be pushed, or the workspace has its pull request in another
        repository.
        """
        link = link_of(view)
        if link.number and link.repository != self.repository:
            remedy = "Name the same remote as before, or use another --workspace"
            raise BadInput("pull_request.remote", f"the workspace has the pull request {link.url}", remedy)
        pushed = await self.pushed(view) if link.commit else None
        await asyncio.to_thread(check_outgoing, self.source.repo, tip, self.base_tip, pushed, self.wanted)
        if self.group_start or self.is_local:
            bases = former_bases(view.base, await self.access.workspaces.changes(view.name))
            await asyncio.to_thread(self._check_only_own_work, tip, bases, pushed)

    def _check_only_own_work(self, tip: str, bases: Collection[str], pushed: str | None) -> None:
        """Refuse a tip that builds on commits of the ref which the server lacks.

        The result may have begun without a pull request, or a force push may have removed them.
        """
        repo = self.source.repo
        start = self.group_start
        public = [self.base_tip, start.tip] if start else self._tips
        for base in (base for base in bases if contains(repo, tip, base)):
            found = repo[base].peel(pygit2.Commit)
            commit = str(found.parent_ids[0]) if is_uncommitted_work(found) else base
            if newest_pushed(repo, commit, [*public, *filter(None, [pushed])]) == commit:
                continue
            branch = start.branch if start else self.target.base
            reason = f"the work builds on commit {commit[:12]}, which the remote's {branch} does not have"
            again = "start this target again with another --name" if start else "run the goal again with --pr"
            raise BadInput("pull_request", reason, f"Push that commit to {branch}, or {again}")

    async def pushed(self, view: WorkspaceView) -> str | None:
        """Return the tip of the workspace's branch on the server, fetched; None if it is not there."""
        branch = view.base.branch
        if not self.is_local:
            return await asyncio.to_thread(confirm_tip, self.source, branch, link_of(view).commit or None)
        if (tip := self.branches.get(branch)) is not None:
            await asyncio.to_thread(self.server.fetch, self.source, branch, tip)
        return tip

    async def signature(self, view: WorkspaceView) -> str:
        """Return the marker in a pull request's body by which it is recognised as this workspace's.

        It includes the task of the first change, since other fleets may use the same workspace name.
        """
        first = await self.access.workspaces.changes(view.name, 0, min(view.changes, 1))
        return marker("workspace", view.name, *(change.task_id for change in first))

    async def find(self, view: WorkspaceView) -> PullRequest | None:
        """Return the workspace's pull request, also if a worker died before it could record it."""
        if self.forge is None or self.head is None:
            return None
        if (link := link_of(view)).number and link.repository == self.repository:
            return await self.forge.pull_request(link.number)
        signature = await self.signature(view)
        pulls = await self.forge.pull_requests_of(self.head, view.base.branch)
        pending = (pull for pull in pulls if pull.state is PullRequestState.OPEN)
        return next(pending, None) or next((pull for pull in pulls if signature in pull.body), None)

    async def why_over(self, view: WorkspaceView) -> str:
        """Return why a workspace's pull request has ended; empty if it can take more work.

        It may have been merged or closed. Without a forge, its branch may have been deleted on the remote.
        """
        if (pull := await self.find(view)) is not None:
            if pull.state is PullRequestState.OPEN:
                return ""
            return f"{pull.url} was {pull.state}"
        is_deleted = link_of(view).commit and view.base.branch not in self.branches and self.forge is None
        if is_deleted:
            return f"{view.base.branch} was deleted on the remote"
        return ""

    async def pull(self, view: WorkspaceView) -> None:
        """Bring what people have pushed to the pull request into the local branch, or into the workspace.

        Raises:
            BadInput: the two branches can't be joined.
        """
        if not self.is_local:
            return
        source = self.source
        branch = view.base.branch
        last = link_of(view).commit
        theirs = await self.pushed(view)
        ours = branch_tip(source, branch)
        if theirs is None or theirs == last:
            return
        if contains(source.repo, ours or view.base.commit, theirs):
            if ours != last:
                return
            # A person has dropped pushed commits, unless another job has pushed since the branches were read.
            now = await asyncio.to_thread(self.server.branches, source)
            if now.get(branch) != theirs:
                return
        if ours is not None and (ours == last or contains(source.repo, theirs, ours)):
            self.access.allowed.check_branch(branch)
            with suppress(CheckedOut):
                if await asyncio.to_thread(move_branch, source, branch, ours, theirs):
                    return
        conflict = "it has another history"
        if last and contains(source.repo, theirs, last):
            conflict = await self.access.take_in(
                source, await self.access.unpublished(view, source), theirs, branch
            )
        if conflict:
            reason = f"the remote's {branch!a}, at {theirs[:12]}, can't be merged: {conflict}"
            raise BadInput("branch", reason, "Merge it into the local branch with git, or use another branch")

    async def push(self, view: WorkspaceView, tip: str) -> tuple[str, str]:
        """Push a published commit. Return the tip of the remote's branch, and the link that it has printed.

        Raises:
            BadInput: the remote refuses, or its branch has commits that would be lost.
            Unavailable: it can't be reached.
        """
        if not self.is_local:
            return tip, ""
        repo = self.source.repo
        branch = view.base.branch
        current = await self.pushed(view)
        if current == tip:
            return tip, ""
        if current is not None and not contains(repo, tip, current):
            if contains(repo, current, tip) and contains(
                repo, branch_tip(self.source, branch) or tip, current
            ):
                return current, ""  # another job has published more, and pushed it
            if current != link_of(view).commit:  # if it is that, the user has rewritten the local branch
                reason = f"the remote's {branch!a} has commits that the branch lacks"
                raise BadInput("branch", reason, "Merge them into the local branch with git")
        try:
            return tip, await asyncio.to_thread(self.server.push, self.source, branch, current, tip)
        except BadInput:
            now = await asyncio.to_thread(self.server.branches, self.source)
            if now.get(branch) == current:
                raise
        return await replace(self, branches=now).push(view, tip)


@asynccontextmanager
async def open_remote(
    access: WorkspaceAccess,
    source: Source,
    ref: str,
    wanted: PullRequestSpec,
    environment: Mapping[str, str],
    *,
    is_for_group: bool = False,
) -> AsyncIterator[PullRequestRemote]:
    """Read the branches of a pull request's remotes, and fetch its base.

    Raises:
        BadInput: a remote or the base branch does not exist, or there is no access to it.
        Unavailable: a server can't be reached.
    """
    target = find_target(source, ref, wanted)
    access.allowed.check_repository(target.base_url, "pull_request.remote")
    access.allowed.check_repository(target.head_url, "pull_request.fork")
    follows_user = access.identity.follows_user
    async with open_servers(source, ref, wanted, environment, follows_user=follows_user) as servers:
        upstream = servers.upstream
        server = servers.server
        base = servers.target.base
        bases = await asyncio.to_thread(upstream.branches, source)
        base_tip = await asyncio.to_thread(upstream.fetch_base, source, base, bases)
        branches = bases if server == upstream else await asyncio.to_thread(server.branches, source)
        start = None
        named = branch_on_server(source.repo, ref)
        if is_for_group:
            start = GroupStart(base, base_tip)
            if named != base and named in bases:
                await asyncio.to_thread(upstream.fetch, source, named, bases[named])
                start = GroupStart(named, bases[named])
        elif servers.is_local:  # a colleague may have pushed on top of the user's commits
            for holder, tips in ((upstream, bases), (server, branches)):
                if named in tips and tips[named] not in source.repo:
                    await asyncio.to_thread(holder.fetch, source, named, tips[named])
        yield PullRequestRemote(
            **vars(servers),
            access=access,
            branches=branches,
            base_tip=base_tip,
            base_branches=bases,
            group_start=start,
        )
