"""Publishes a workspace, pushes its branch, and opens or updates its pull request.

The local branch is written even if the push or the forge fails. Each step first reads what is there, so it
can be repeated.
"""

import asyncio
import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Protocol

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas.errors import (
    AccessDenied,
    BadInput,
    DoubtfulRefusal,
    NoAccess,
    Outage,
    RateLimited,
    Unavailable,
)
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.pull_request.presentation import with_presentation, without_inherited
from codeconvoy.schemas.results import Published, PullRequestLink
from codeconvoy.schemas.tasks import PublishWork, Task
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.consumers.git_worker.added_tests import added_tests
from codeconvoy.workers.consumers.git_worker.labels_and_reviewers import apply_names, with_note
from codeconvoy.workers.consumers.git_worker.merged_early import has_missed_merge, missed_changes
from codeconvoy.workers.consumers.git_worker.publish_changes import publish_changes
from codeconvoy.workers.consumers.git_worker.pull_request_remote import (
    PullRequestRemote,
    link_of,
    open_remote,
)
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.forge.layout import laid_out
from codeconvoy.workers.forge.markdown import has_sections, new_body, updated_body, user_text
from codeconvoy.workers.forge.protocol import DRAFT_PREFIX, Forge, PullRequest
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.references import defuse_ci_skips
from codeconvoy.workers.git.remote.outgoing import fork_point
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.machine.relocation import WHOLE_TASK, suspect_worker
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.tasks.outage_limit import PartlyDone
from codeconvoy.workers.tasks.proposal_writer import wait_for

_PROJECTION_SECONDS = 60.0
_MAX_PROBLEM_CHARS = 9_500
_USER_SECTION = "text"
_NO_FORGE = "the host is not a forge with a token, so the branch was only pushed"


class _MissedMerge(BadInput):
    """The pull request was merged without the latest work, so publishing again does not help."""


def _missed_merge(pull: PullRequest) -> _MissedMerge:
    return _MissedMerge("pull_request", f"{pull.url} was merged", "The rest needs a new pull request")


class Description(Protocol):
    """The text and the state of a pull request."""

    @property
    def is_draft(self) -> bool: ...

    def title(self) -> str: ...

    def sections(self) -> dict[str, str]: ...


type Describe = Callable[
    [Sequence[JobState], Published, Collection[str], Sequence[Change], Collection[str], GateState],
    Description,
]
"""Takes a workspace's jobs, what is published, the tasks in the diff, the changes, the tests that they
have added, and the gate. The process that hosts the worker provides it, so that a pull request shows the
same summary as the terminal and the board."""


async def publish_pull_request(
    access: WorkspaceAccess,
    jobs: Jobs,
    describe: Describe,
    task: Task,
    work: PublishWork,
    environment: Mapping[str, str],
    *,
    may_wait: bool = False,
) -> Proposed:
    """Write a workspace's changes to its result branch, push that, and open or update its pull request.

    A failure of the push or of the forge is returned in the result's `pull_request.problem`. With `may_wait`,
    an outage is raised instead, so that the task is retried.
    """
    wanted = work.pull_request
    assert wanted is not None, "the job has a pull request"
    await access.workspaces.catch_up(task.workspace)
    view = await access.view(task.workspace)
    async with AsyncExitStack() as stack:
        remote = None
        failure = None
        try:
            source = await asyncio.to_thread(open_base, view.base, access.cache)
            remote = await stack.enter_async_context(
                open_remote(
                    access, source, view.base.ref, wanted, environment, is_for_group=bool(task.terms.group)
                )
            )
            await remote.pull(view)
        except (BadInput, Unavailable) as error:
            if may_wait and isinstance(error, Outage):  # the branch may lack commits of the server
                raise
            _suspect_credentials(error)
            failure = error
        proposed = await publish_changes(access, task, work)
        published = proposed.result
        assert isinstance(published, Published), "publishing has no other result"
        update = _Update(jobs, describe, task, await access.view(task.workspace), published, wanted.ci)
        if remote is not None and failure is None:
            try:
                await update.run(remote)
            except (BadInput, Unavailable) as error:
                _suspect_credentials(error)
                failure = error
    if may_wait and isinstance(failure, Outage | RateLimited):
        raise failure
    link = update.link
    if failure is not None and published.change:
        verb = "update" if isinstance(failure, _MissedMerge) else "publish"
        command = f"convoy {verb} {task.job_id[:8]}".strip()
        if not task.job_id and not link.commit:  # nothing else records that a pull request is wanted
            command += " --pr"
        step = "the pull request was not updated" if link.number else "it has no pull request yet"
        problem = (
            f"{step}: {failure.reason[:_MAX_PROBLEM_CHARS]}. {failure.remedy}. Continue with `{command}`"
        )
        link = replace(link, problem=problem)
    proposed = replace(proposed, result=replace(published, pull_request=link))
    if may_wait and isinstance(failure, DoubtfulRefusal):
        raise PartlyDone(failure, proposed) from failure
    return proposed


def _suspect_credentials(error: Exception) -> None:
    """Let another worker try before a job ends without its pull request."""
    if isinstance(error, NoAccess | AccessDenied):
        suspect_worker(WHOLE_TASK, str(error))


class _Update:
    """Pushes a published branch, and opens or edits its pull request. `link` records each finished step."""

    def __init__(
        self,
        jobs: Jobs,
        describe: Describe,
        task: Task,
        view: WorkspaceView,
        published: Published,
        ci: CiSpec | None,
    ) -> None:
        self._jobs = jobs
        self._task = task
        self._view = view
        self._published = published
        self._describe = describe
        known = link_of(view)
        job_ids = tuple(dict.fromkeys(filter(None, (*known.jobs, task.job_id))))
        self._ci = ci or known.settings.ci
        settings = replace(known.settings, ci=self._ci)
        self.link: PullRequestLink = replace(known, settings=settings, jobs=job_ids, note="", problem="")

    async def run(self, remote: PullRequestRemote) -> None:
        repo = remote.source.repo
        tip = self._published.commit
        base = await asyncio.to_thread(fork_point, repo, tip, remote.base_tip)
        paths = await asyncio.to_thread(changed_files, repo, base, tip)
        pull = await remote.find(self._view)
        if not self._published.change or (pull is None and not paths):
            self.link = replace(self.link, note="there is no change to propose")
            return
        await remote.check_branch(self._view, tip)
        if pull is not None:
            self.link = replace(self.link, repository=remote.repository, number=pull.number, url=pull.url)
            if pull.state is PullRequestState.CLOSED:
                raise BadInput("pull_request", f"{pull.url} was closed", "Reopen it")
            if pull.state is PullRequestState.MERGED:
                if await has_missed_merge(remote, self._view):
                    raise _missed_merge(pull)
                self.link = replace(self.link, note="it was merged, and no work is left to propose")
                return
        if self._published.is_warm and tip != await remote.pushed(self._view):
            reason = f"{self._published.branch} has not passed the check from scratch"
            raise BadInput("branch", reason, "To check and repair it, run `convoy update`")
        pushed, printed = await remote.push(self._view, tip)
        settings = replace(
            self.link.settings, remote=remote.wanted.remote, fork=remote.wanted.fork, base=remote.target.base
        )
        self.link = replace(self.link, repository=remote.repository, settings=settings, commit=pushed)
        if remote.forge is None:
            self.link = replace(self.link, url=printed or self.link.url, note=_NO_FORGE)
            return
        changes = await remote.access.workspaces.changes(self._view.name, 0, self._published.change)
        described = [*await missed_changes(remote.access, self._view), *changes]
        landed = {change.task_id for change in described if any(file.path in paths for file in change.files)}
        job_ids = dict.fromkeys(filter(None, (*(change.job_id for change in described), *self.link.jobs)))
        jobs = await self._read_jobs(list(job_ids))
        wanted = remote.wanted
        if pull is not None and self._task.job_id:
            wanted = without_inherited(wanted, jobs[-1], jobs[:-1])
        self.link = replace(self.link, settings=with_presentation(settings, wanted))
        tests = {name for job in jobs for state in job.tasks.values() for name in state.changed_tests}
        added = await asyncio.to_thread(added_tests, repo[base].peel(pygit2.Tree), tests, described)
        report = self._describe(
            jobs, replace(self._published, pull_request=self.link), landed, changes, added, self._view.gate
        )
        if pull is None:
            pull = await self._open(remote, remote.forge, report)
        else:
            spec = jobs[-1].spec
            await self._edit(
                remote.forge, pull, report, is_update=spec is not None and spec.purpose.is_update
            )
        async for link in apply_names(remote.forge, pull, self.link):
            self.link = link

    def _title(self, report: Description) -> str:
        title = self.link.settings.title.strip() or DRAFT_PREFIX.sub("", report.title()) or report.title()
        return title if self._ci is None else defuse_ci_skips(title)  # otherwise a user may skip CI by it

    def _user_section(self) -> dict[str, str]:
        body = self.link.settings.body
        return {_USER_SECTION: user_text(body)} if body else {}

    async def _read_jobs(self, job_ids: Sequence[str]) -> list[JobState]:
        """Read the jobs, the oldest first, and the task's own one last."""
        task = self._task

        async def look() -> JobState | None:
            job = await self._jobs.job(task.job_id)
            if job is not None and task.task_id in job.tasks:
                return job
            return None

        own = [await wait_for(look, _PROJECTION_SECONDS)] if task.job_id else []
        others = [await self._jobs.job(job_id) for job_id in job_ids if job_id != task.job_id]
        jobs = [*sorted(filter(None, others), key=lambda job: job.submitted_at), *filter(None, own)]
        if None in own or not jobs:
            raise Unavailable("projection", "the projection lacks the job", "See `convoy doctor`")
        return jobs

    async def _open(self, remote: PullRequestRemote, forge: Forge, report: Description) -> PullRequest:
        assert remote.head is not None, "a forge has the repository of the branch"
        title = self._title(report)
        branch = self._published.branch
        body = f"{laid_out(self._user_section() | report.sections())}\n\n{await remote.signature(self._view)}"
        wants_draft = report.is_draft or self._ci is not None
        try:
            pull = await forge.create(
                remote.head, branch, remote.target.base, title, body, is_draft=wants_draft
            )
        except BadInput, Unavailable:
            # Another job was faster, or only the reply was lost.
            if (existing := await remote.find(self._view)) is None:
                raise
            await self._edit(forge, existing, report)
            return existing
        why = "the job has not succeeded" if report.is_draft else "CI has not passed yet"
        note = f"{why}, but the forge did not open it as a draft" if wants_draft and not pull.is_draft else ""
        self.link = replace(
            self.link,
            number=pull.number,
            url=pull.url,
            is_draft=report.is_draft,
            note=note,
            title=pull.plain_title,
            has_body=bool(self.link.settings.body),
        )
        return pull

    async def _retitle(self, forge: Forge, pull: PullRequest, report: Description) -> PullRequest:
        """Write a title that has changed, unless a person has edited the former one."""
        title = self._title(report)
        if title == self.link.title:
            return pull
        if pull.plain_title != title:
            if pull.plain_title != (self.link.title or report.title()):
                if self.link.title or self.link.settings.title:  # else a person has opened it
                    self.link = with_note(self.link, "a person has edited the title, so it was not updated")
                return pull
            pull = dataclasses.replace(pull, title=pull.title.removesuffix(pull.plain_title) + title)
            await forge.set_title(pull, pull.title)
        self.link = replace(self.link, title=title)
        return pull

    async def _edit(
        self, forge: Forge, pull: PullRequest, report: Description, *, is_update: bool = False
    ) -> None:
        known = link_of(self._view)
        self.link = replace(self.link, number=pull.number, url=pull.url)
        pull = await forge.pull_request(pull.number)  # a person may have edited it during the push
        if pull.state is PullRequestState.MERGED and pull.commit != self.link.commit:
            raise _missed_merge(pull)
        sections = report.sections()
        body, kept = updated_body(pull.body, sections)
        if not known.number and not has_sections(pull.body):  # a person has opened it
            body = f"{pull.body}\n\n{laid_out(sections)}".lstrip()
            kept = []
        if known.has_body or has_sections(body, _USER_SECTION):
            body, edited = updated_body(body, self._user_section())
            kept += edited
        elif section := self._user_section():
            body = f"{new_body(section)}\n\n{body}"
        if body != pull.body:
            await forge.set_body(pull, body)
        self.link = replace(self.link, has_body=bool(self.link.settings.body))
        if kept:
            note = f"a person has edited these parts, so they were not updated: {', '.join(kept)}"
            self.link = with_note(self.link, note)
        pull = await self._retitle(forge, pull, report)
        is_draft = report.is_draft
        awaits_ci = self._ci is not None and pull.is_draft  # only the upkeep ends such a draft
        # Merging the base does not take back the request for a review.
        if is_update and is_draft and not awaits_ci:
            is_draft = known.is_draft if known.number else pull.is_draft
        # A person's choice stays until the outcome of the work changes.
        is_new = is_draft != known.is_draft if known.number else has_sections(pull.body)
        if is_new and pull.is_draft != is_draft and not awaits_ci:
            try:
                await forge.set_draft(pull, is_draft=is_draft)
            except BadInput as error:  # not every repository can have drafts
                wanted_state = "a draft" if is_draft else "ready"
                self.link = with_note(self.link, f"it was not marked as {wanted_state}: {error.reason}")
        self.link = replace(self.link, is_draft=is_draft)
