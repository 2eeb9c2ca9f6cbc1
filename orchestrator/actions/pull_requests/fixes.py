"""Plans the follow-up job in which agents address the comments and failed CI checks of a pull request.

The job's spec lists that feedback. So if the git worker is killed, it can still post the replies later, and
does not pay for a second job.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.comments import CommentBatch
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up
from codeconvoy.orchestrator.actions.continuing.update import plan_update
from codeconvoy.orchestrator.actions.pull_requests.failures import select_files
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback
from codeconvoy.orchestrator.actions.pull_requests.issue_reader import IssueNews
from codeconvoy.orchestrator.actions.pull_requests.posts import with_left_out
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.actions.uploads import store_uploads
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.history.branches import change_on_branch
from codeconvoy.orchestrator.views.history.history import find_reverts, versions_of, with_contents, writers_of
from codeconvoy.orchestrator.views.lookup import is_ticket
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec, SentFeedback
from codeconvoy.schemas.parts.attachments import Upload, without_contents
from codeconvoy.schemas.parts.ticket_records import IssueProgress
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.forge.protocol import CodeLocation
from codeconvoy.workers.job_projection.job_search import jobs_around, with_families
from codeconvoy.workers.result.goals import agents_of_changes, latest_tasks
from codeconvoy.workers.result.identity import read_followed, redirect
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.archive_reader import read_each
from codeconvoy.workers.runtime.projection.job_index import by_workspace
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.source_code.charset import as_utf_8


@dataclass(frozen=True, slots=True)
class Authors:
    """Finds the agent that is to get a piece of feedback, among those that wrote a pull request's changes."""

    fleet: Fleet
    view: WorkspaceView
    changes: Sequence[Change]
    """The agents' changes that were not dropped, the oldest first. There is at least one."""
    all_changes: Sequence[Change]

    async def task_for(self, item: Feedback) -> str:
        """Return the id of the task whose agent gets a comment or a CI failure.

        That is the task that wrote the line in question. Otherwise it is the last task that changed the file,
        or else the last task that changed anything.
        """
        at = item.comment.location if item.comment and item.comment.location else self._first_named(item)
        if at is None:
            return self.changes[-1].task_id
        writer = await self._writer_of(at)
        of_file = [change for change in self.changes if any(file.path == at.path for file in change.files)]
        of_line = [change for change in of_file if change.number == writer]
        return (of_line or of_file or self.changes)[-1].task_id

    def _first_named(self, item: Feedback) -> CodeLocation | None:
        """Return the first changed file that a text names, preferring one with the number of a line."""
        paths = {file.path for change in self.changes for file in change.files if file.path in item.text}
        if not paths:
            return None
        names = "|".join(map(re.escape, sorted(paths, key=len, reverse=True)))
        mentions = list(
            re.finditer(rf'(?<![\w.-])({names})(?![\w-])(?:(?::|\(|", line )(\d{{1,9}}))?', item.text)
        )
        best = next((mention for mention in mentions if mention[2]), next(iter(mentions), None))
        if best:
            return CodeLocation(item.commit, best[1], int(best[2] or 0))
        return None

    async def _writer_of(self, at: CodeLocation) -> int:
        """Return the number of the change that has written a line; 0 if there is none."""
        if not at.line:
            return 0
        fleet = self.fleet
        name = self.view.name
        try:
            number = None
            if at.commit:
                number = await change_on_branch(fleet, name, at.path, self.view.base.repository, at.commit)
            versions = await with_contents(fleet, name, await versions_of(fleet, name, at.path, number))
        except BadInput:  # the commit is not on this machine, or has another version of the file
            return 0
        contents = [as_utf_8(file.content or b"") for file in versions]
        writers = writers_of(contents, find_reverts(versions, self.all_changes))
        return versions[writers[at.line - 1]].change if at.line <= len(writers) else 0


@dataclass(frozen=True, slots=True)
class PullRequestWork:
    """A workspace with a pull request, and its jobs."""

    view: WorkspaceView
    link: PullRequestLink
    jobs: Sequence[JobState]
    """The workspace's jobs, the oldest first."""
    changes: Sequence[Change]

    @property
    def spec(self) -> JobSpec:
        """The spec whose settings apply to the pull request: that of its latest job that is not a follow-up.

        A follow-up may have had only the rest of a budget.
        """
        specs = [job.spec for job in reversed(self.jobs) if job.spec]
        return next((spec for spec in specs if not spec.purpose.is_follow_up), specs[0])


async def find_workspace(fleet: Fleet, wanted: str | None) -> str:
    """Return the workspace of a pull request, by its number or URL; None: the user's latest.

    Raises:
        BadInput: no job has opened it, or several repositories have that number.
    """
    reader = fleet.workspaces()
    urls = {}
    # `convoy publish` opens pull requests, too, so the workspaces are asked.
    for view in filter(None, await read_each(reader.view, await reader.names())):
        link = view.published.pull_request if view.published else None
        if (
            link
            and link.number
            and (wanted is None or wanted.lstrip("#!").rstrip("/") in (str(link.number), link.url))
        ):
            urls[view.name] = link.url
    candidates = set(await fleet.jobs().find([*map(by_workspace, urls)]))
    workspaces: dict[str, str] = {}
    for job_id, summary in (await fleet.jobs().summaries()).items():
        if wanted is None and summary.owner not in ("", current_owner()):
            continue
        job = await fleet.jobs().job(job_id) if job_id in candidates else None
        if job is not None and job.spec is not None and job.change and job.spec.workspace in urls:
            if wanted is not None:
                workspaces.setdefault(urls[job.spec.workspace], job.spec.workspace)
            elif not is_ticket(job):
                return job.spec.workspace
    if len(workspaces) > 1:
        raise BadInput("PR", f"several have that number: {', '.join(workspaces)}", "Give its URL")
    if not workspaces and wanted is None:
        reason = "no job of this fleet has opened a pull request for you"
        raise BadInput("PR", reason, "`convoy run --pr` opens one")
    if not workspaces:
        reason = f"no job of this fleet has opened the pull request {wanted!r}"
        raise BadInput("PR", reason, "Give the number or URL of one that `convoy status` shows")
    return next(iter(workspaces.values()))


async def read_work(fleet: Fleet, workspace: str) -> PullRequestWork:
    workspaces = fleet.workspaces()
    await workspaces.catch_up(workspace)
    view = await read_followed(workspaces, workspace)
    if view is None or view.published is None or view.published.pull_request is None:
        raise BadInput("PR", f"workspace {workspace!r} has no pull request any more", "See `convoy jobs`")
    jobs = [
        job
        for job in reversed(await with_families(fleet.jobs(), (), [by_workspace(workspace)]))
        if job.spec and job.spec.workspace == workspace
    ]
    return PullRequestWork(view, view.published.pull_request, jobs, await workspaces.changes(workspace))


async def plan_fix(
    fleet: Fleet,
    work: PullRequestWork,
    items: Sequence[Feedback],
    by: str,
    usd: float | None,
    source: NewsSource | None = None,
) -> JobSpec:
    """Return the spec of a follow-up job that sends each piece of feedback to the agent that wrote the code.

    Feedback that does not fit into an agent's one message is left for a later job. A ticket's agent also gets
    the new comments and edits of its issue, from `source`.

    Raises:
        BadInput: no agent of the workspace can take a message.
    """
    latest = latest_tasks(work.jobs)
    agents = agents_of_changes(work.jobs)
    ledger = ResultLedger(work.view, work.changes)
    # A message to the agent of a dropped goal would bring that goal back.
    changes = [change for change in work.changes if change.task_id in agents and ledger.kept_paths(change)]
    if not changes:
        raise BadInput("PR", "no agent has written any of its changes", "Give a goal: convoy run --pr")
    authors = Authors(fleet, work.view, changes, work.changes)
    batch = CommentBatch()
    sent = []
    writers = [agents[await authors.task_for(item)].state for item in items]
    tasks = [latest[writer.task.task_id].state.task for writer in writers]
    files = select_files([fleet.roles.get(task.role) for task in tasks], items)
    for item, task in zip(items, tasks, strict=True):
        task_id = task.task_id
        unsent = (file.name for file in item.files if item.comment and file not in files)
        text = with_left_out(item.text, (f"the file {name}: it can't be attached" for name in unsent))
        number = batch.add(task_id, text, needs_answer=item.comment is not None)
        if number is not None:
            sent.append(
                SentFeedback(
                    key=item.key,
                    task_id=task_id,
                    title=item.title,
                    number=number,
                    objector=item.objector,
                    missing_log=item.missing_log,
                )
            )
    news = await _add_news(batch, source, files) if source else IssueNews()
    files += news.files
    jobs = await jobs_around(fleet.jobs(), workspaces=[work.view.name])
    spec = plan_follow_up(jobs, batch.messages, by, usd, without_contents(files), batch.comments)
    await store_uploads(fleet, files)
    wanted = work.link.settings
    spec = redirect(spec, work.view.base)
    spec = replace(spec, workspace=work.view.name, pull_request=replace(wanted, feedback=tuple(sent)))
    spec = replace(spec, internet=False)  # the user has allowed the web for their own goal only
    spec = await _with_present_settings(fleet, work, spec)
    if spec.issue is None:
        return spec
    return replace(spec, issue=replace(spec.issue, progress=IssueProgress(reading=news.reading)))


async def _add_news(batch: CommentBatch, source: NewsSource, files: Sequence[Upload]) -> IssueNews:
    try:
        news = await source.read(batch.room, None, files)
    except BadInput:  # a deleted or hidden issue must not keep its pull request red
        news = IssueNews(with_left_out("", ["the news of the issue: it can't be read"]))
    if news.text:
        for task_id in batch.messages:
            batch.add(task_id, news.text, needs_answer=False)
    return news


async def plan_merge(fleet: Fleet, work: PullRequestWork, usd: float) -> JobSpec:
    """Return the update that merges the base into a pull request."""
    spec = plan_update(
        work.view, work.jobs[::-1], await jobs_around(fleet.jobs(), workspaces=[work.view.name])
    )
    return await _with_present_settings(fleet, work, replace(spec, budget=spec.budget.with_usd(usd)))


async def _with_present_settings(fleet: Fleet, work: PullRequestWork, spec: JobSpec) -> JobSpec:
    job = next(job for job in work.jobs if job.spec is work.spec)
    return await plan_successor(fleet, job, spec)
