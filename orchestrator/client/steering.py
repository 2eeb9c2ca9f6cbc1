"""Steers the jobs of one connected fleet. If a job is ending, its end is waited for first."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from codeconvoy.orchestrator.actions.cancel import Stopped, cancel, cancel_task
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.limits import check_new_limits, first_given, with_new_limits
from codeconvoy.orchestrator.actions.continuing.retry import retry, retry_task
from codeconvoy.orchestrator.actions.continuing.tell import add_rule, add_rules, tell, tell_planner
from codeconvoy.orchestrator.actions.continuing.update import update
from codeconvoy.orchestrator.actions.groups.one_target import drop_target, find_ticket_author, retry_target
from codeconvoy.orchestrator.actions.project.job_of_goals import choose_ref
from codeconvoy.orchestrator.actions.project.remote_job import describe_divergence
from codeconvoy.orchestrator.actions.project.worktrees import Worktree
from codeconvoy.orchestrator.actions.publishing.choices import put_first, take_back_drop
from codeconvoy.orchestrator.actions.publishing.undo import Undone, undo
from codeconvoy.orchestrator.actions.pull_requests.wishes import cancel_upkeeps, record_of, running_fixes
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.actions.uploads import store_uploads
from codeconvoy.orchestrator.client.git_outage import GitHostWait
from codeconvoy.orchestrator.client.switching import Switching
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, find_worktrees
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.hosting.local.data_directory import create_data
from codeconvoy.orchestrator.hosting.local.outages import read_through_outage
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.views.lookup import (
    UNFINISHED,
    default_recipient,
    find_job,
    find_job_or_task,
    is_ticket,
    latest_retry,
    latest_task,
    related_jobs,
    require_started_job,
)
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.results.remote_results import fetch_quietly
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result
from codeconvoy.schemas.commands import GoalCommand
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.stopping import author_of
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.attachments import Attachment, without_contents
from codeconvoy.schemas.roles import CODING_AGENT
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.job_projection.job_search import family_of, jobs_for_task
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.tasks.proposal_writer import wait_for
lazy from codeconvoy.orchestrator.actions.by_hand import take_over  # needs Linux
lazy from codeconvoy.orchestrator.actions.by_hand.take_over import Opened, open_job, open_task  # needs Linux

__all__ = ["Steering", "Stopped", "Undone"]

EDITED_BY_HAND = "I have edited your work by hand."
END_SECONDS = 600.0
"""How long a job that is ending may take to publish its work."""
INTERRUPT_SECONDS = 300.0
"""How long an interrupted job may take to publish its work, while its user waits at the terminal."""
SETTLE_SECONDS = 10.0
"""How long the workers of an interrupted job may take to book the model calls that they have cut off."""


@dataclass(frozen=True, slots=True)
class Steering:
    """The user's actions on the jobs and tasks of a connected fleet.

    `wanted` is the id of a job or a task, or its first characters. None means the latest job.

    Call `retry`, `tell` and `update` through `JobControl`, which gives their continuation a job and workers.
    """

    fleet: Fleet
    settings: Settings
    on_note: OnNote
    waits_for_git: bool = True

    async def retry(
        self,
        wanted: str | None,
        budget: float | None = None,
        rules: Sequence[str] = (),
        limits: JobOptions | None = None,
    ) -> Continuation:
        """Continue a job or a task, from the edits that the user has made in the worktrees of `open`.

        `limits` may also have `agent`, `model` and `effort`.
        """
        await require_started_job(self.fleet.jobs(), wanted)
        if limits:
            check_new_limits(await self._latest_job(wanted), limits)
        switching = await self._switch(wanted, limits or {})
        continuation = await switching.complete(await self._retry(wanted, budget, rules))
        continuation = with_new_limits(continuation, limits)
        if continuation.successor is not None and continuation.successor.pull_request is None:
            await asyncio.to_thread(self._warn_of_uncommitted, continuation.successor)
        return continuation

    async def _switch(
        self, wanted: str | None, options: JobOptions, *, is_message: bool = False
    ) -> Switching:
        """Choose anew who works on a goal, or on the open goals of a job, if that job is running."""
        switching = Switching(self.fleet, self.settings, self.on_note, options)
        job, state = await find_job_or_task(self.fleet.jobs(), wanted, prefers_task=is_message)
        if is_message and state and state.task.plan_scope and not first_given(options):
            return switching
        author = state and await self._latest_author(job, state)
        # A mere message must not cut an agent off, since the file may have been changed for other goals.
        if not (is_message and author and author.status.is_open) or first_given(options):
            await switching.switch_running(await self._latest_job(wanted, prefers_task=is_message), author)
        return switching

    async def _latest_job(self, wanted: str | None, *, prefers_task: bool = False) -> JobState:
        jobs = self.fleet.jobs()
        job, state = await find_job_or_task(jobs, wanted, prefers_task=prefers_task)
        if state is None:
            return latest_retry(job, await family_of(jobs, job))
        return await find_job(jobs, (await self._latest_author(job, state)).task.job_id)

    def _warn_of_uncommitted(self, spec: JobSpec) -> None:
        remedy = "Commit them if the agents need them"
        cache = self.fleet.cache
        clone = find_clone(spec.repository)
        if clone is not None:
            remedy = "Commit and push them if the agents need them"
        repository = str(clone.root) if clone else spec.repository
        choose_ref(repository, spec.ref, cache, self.on_note, include_uncommitted=False, remedy=remedy)

    async def _retry(self, wanted: str | None, budget: float | None, rules: Sequence[str]) -> Continuation:
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if state is not None:
            if rules:
                raise BadInput(
                    "--rule", "a rule is for all agents of a job", f'Use: convoy tell {wanted} "…"'
                )
            if await take_back_drop(self.fleet, job, state):
                self.on_note(f"Goal {state.task.goal_id[:SHORT_ID]} is no longer dropped")
                if (restored := await self._latest_author(job, state)).status is TaskStatus.DONE:
                    # A running job carries the goal before it ends.
                    updated = await update(self.fleet, job, budget)
                    return replace(updated, state=restored, is_ending=False, is_restored=True)
            author = await self._hand_back(await self._latest_author(job, state))
            if author is not None and author.status is TaskStatus.DONE:  # only a message starts another round
                return await self._after_end(
                    partial(tell, self.fleet, author.task.task_id, EDITED_BY_HAND, usd=budget)
                )
            return await self._after_end(partial(retry_task, self.fleet, state.task.task_id, budget))
        latest = latest_retry(job, await family_of(self.fleet.jobs(), job))
        ended_tasks = latest.tasks.values() if latest.ended or latest.ends_as else ()
        for unfinished in filter(UNFINISHED.fits, ended_tasks):
            if Worktree.of_task(self.settings.data, unfinished.task).exists:
                await self._hand_back(await self._latest_author(latest, unfinished))
        await self._note_edits_left(latest)
        if job.membership.group:
            continuation = await self._after_end(
                partial(retry_target, self.fleet, job, budget, self.settings, self.on_note)
            )
        else:
            continuation = await self._after_end(partial(retry, self.fleet, job.job_id, budget))
        return await add_rules(self.fleet, continuation, rules)

    async def update(self, wanted: str | None, here: Path, budget: float | None = None) -> Continuation:
        """Bring a result up to the tip of its branch; by default, that of the branch checked out `here`."""
        inbox = await read_inbox(self.fleet, here) if wanted is None else None
        if inbox is not None and not is_ticket(inbox.job_to_update):
            job = inbox.job_to_update
        else:
            await require_started_job(self.fleet.jobs(), wanted)
            job, _ = await find_job_or_task(self.fleet.jobs(), wanted)
        if job.spec is not None:  # only the host shows whether a successor is needed
            await self._git_wait().await_host(job.spec.repository)
            if find_clone(job.spec.repository):  # whether the user has to pull depends on the remote's tip
                await asyncio.to_thread(fetch_quietly, job.spec.repository, job.spec.ref, self.fleet.cache)
        continuation = await self._after_end(partial(update, self.fleet, job, budget))
        if job.spec is not None and continuation.successor is None:  # a new job names them itself
            for note in describe_divergence(job.spec, self.fleet.cache):
                self.on_note(note)
        return continuation

    async def open(self, wanted: str | None, here: Path) -> Opened:
        """Make a worktree with a job's result, or stop a task and make one with its draft.

        For a job on a remote repository, the folder `here` has to be in a clone of it.
        """
        data = self.settings.data
        create_data(find_worktrees(data).parent)
        if wanted is None:
            whole = await read_whole_result(self.fleet, here)
            opened = await open_job(self.fleet, whole.parts[-1].changes.latest, data, here)
            return replace(opened, notes=(*opened.notes, *whole.notes))
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if state is None:
            return await open_job(self.fleet, job, data, here)
        author = await self._latest_author(job, state)
        role = self.fleet.roles.get(author.task.role)
        if role is not None and (role.provider != CODING_AGENT or role.options.get("start_over") == "true"):
            reason = f"its role {role.name} continues no draft, so your edits could not be handed back"
            raise BadInput("TASK", reason, f"Open its job: convoy open {job.job_id[:SHORT_ID]}")
        return await open_task(self.fleet, await self._stop(author), data, here)

    async def _note_edits_left(self, job: JobState) -> None:
        """Name the worktrees with edits that a retry of the whole job does not take."""
        data = self.settings.data
        remedies = dict[Worktree, str]()
        if job.spec and (view := await read_followed(self.fleet.workspaces(), job.spec.workspace)):
            remedies[Worktree.of_result(data, view.base)] = "To keep them, commit them to a branch"
        for member in related_jobs(job, await family_of(self.fleet.jobs(), job)):
            for state in member.tasks.values():
                remedies[Worktree.of_task(data, state.task)] = (
                    f"Hand them back: convoy retry {state.task.goal_id[:SHORT_ID]}"
                )
        for worktree in filter(remedies.__contains__, Worktree.all_in(data)):
            with suppress(BadInput):  # a worktree that can't be read is no reason to refuse
                if await asyncio.to_thread(worktree.edited_files):
                    self.on_note(f"The job does not get your edits in {worktree.path}. {remedies[worktree]}")

    async def _latest_author(self, job: JobState, state: TaskState) -> TaskState:
        return latest_task(
            await jobs_for_task(self.fleet.jobs(), state.task.task_id), author_of(job, state).task.task_id
        )[1]

    async def _stop(self, state: TaskState) -> TaskState:
        if not state.status.is_open:
            return state
        self.on_note(f"Stopping the agent of task {state.task.goal_id[:SHORT_ID]}…")
        return (await cancel_task(self.fleet, state.task.task_id, "taken over")).state

    async def _hand_back(self, state: TaskState) -> TaskState | None:
        """Make the edits in a task's worktree its draft. Return the stopped task; None if there are none."""
        worktree = Worktree.of_task(self.settings.data, state.task)
        if not worktree.exists:
            return None
        paths = await asyncio.to_thread(worktree.edited_files)
        has_work = bool(paths or await asyncio.to_thread(worktree.new_messages))
        if has_work:
            state = await self._stop(state)
        if not state.status.is_open and await take_over.hand_back_conversation(
            self.fleet, state.task, worktree
        ):
            self.on_note("Handed back your conversation, without the output of its tools")
        if not has_work:
            return None
        await take_over.hand_back(self.fleet, state, worktree)
        work = f"edits of {counted(len(paths), 'file')}" if paths else "commit messages"
        self.on_note(f"Handed back your {work} in {worktree.path}")
        return state

    async def tell(
        self,
        wanted: str | None,
        text: str,
        budget: float | None = None,
        *,
        is_answer: bool = False,
        seen: int | None = None,
        question: int = 0,
        interrupts: bool = False,
        attachments: Sequence[Attachment] = (),
        limits: JobOptions | None = None,
    ) -> Continuation:
        """Send a rule to a job, or a message to a task with the keywords of `continuing.tell.tell`."""
        fleet = self.fleet
        await require_started_job(fleet.jobs(), wanted)
        if wanted is None:
            wanted = await default_recipient(fleet.jobs(), text, is_answer=is_answer)
        limits = limits or {}
        option = first_given(limits)
        if not is_answer:
            job, state = await find_job_or_task(fleet.jobs(), wanted, prefers_task=True)
            if state is None and (author := await find_ticket_author(fleet, job)):
                wanted = author.task.task_id
            elif state is None:
                latest = await self._latest_job(wanted, prefers_task=True)
                if latest.planner and not (takes_messages(latest) or latest.membership.group):
                    check_new_limits(latest, limits)
                    telling = partial(tell_planner, fleet, latest, text, budget, attachments)
                    switching = await self._switch(wanted, limits, is_message=True)
                    return with_new_limits(await switching.complete(await self._after_end(telling)), limits)
                if budget is not None:
                    raise BadInput("--budget", "a rule starts no job", "Leave it out")
                if option is not None:
                    remedy = f"Name a goal, or use: convoy retry {job.job_id[:SHORT_ID]} {option.flag}"
                    raise BadInput(option.flag, "a rule starts no job", remedy)
                return Continuation(await add_rule(fleet, job, text, attachments))
        if option is not None:
            check_new_limits(await self._latest_job(wanted, prefers_task=True), limits)
        check_text(text)
        switching = await self._switch(wanted, limits, is_message=True)
        continuation = await self._after_end(
            partial(
                tell,
                fleet,
                wanted,
                text,
                is_answer=is_answer,
                usd=budget,
                seen=seen,
                question=question,
                interrupts=interrupts,
                attachments=attachments,
            )
        )
        return with_new_limits(await switching.complete(continuation), limits)

    async def add_goal(self, job_id: str, goal: str, attachments: Sequence[Attachment] = ()) -> None:
        """Give a running job one more goal. A goal that it has already is not added again."""
        await store_uploads(self.fleet, attachments)
        named = without_contents(attachments)
        await send_command(
            self.fleet, GoalCommand(job_id=job_id, text=goal, by=user_name(), attachments=named)
        )

    async def cancel(self, wanted: str | None, reason: str = "") -> JobState | Stopped:
        """Stop a task and wait until it has stopped, or ask a job to end. `wanted` is the id of either.

        For a job, return its state from before the request.
        """
        return (await self.cancel_with_upkeep(wanted, reason, waits=True))[0]

    async def cancel_with_upkeep(
        self, wanted: str | None, reason: str, *, waits: bool
    ) -> tuple[JobState | Stopped, bool]:
        """Cancel a job or stop a task, as `cancel` does, and also return a flag.

        The flag is True if this has ended the upkeep of the job's pull request, or dropped its target from a
        group.
        """
        await require_started_job(self.fleet.jobs(), wanted)
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if state is not None:
            return await cancel_task(self.fleet, state.task.task_id, reason, waits=waits), False
        if job.membership.group:
            self.on_note(await drop_target(self.fleet, job, reason))
            return job, True
        if not (job.ended or job.is_cancel_requested):
            await cancel(self.fleet, job.job_id, user_name(), reason)
        known = await record_of(self.fleet, job)
        records = await cancel_upkeeps(self.fleet, [known.workspace], reason) if known else []
        for record in records:
            self.on_note(f"The fleet no longer looks after {record.link.url}")
            for fix in running_fixes(record):
                if waits and fix.job_id != job.job_id:
                    await self.wait_for_end(fix.job_id)
        return job, bool(records)

    async def withdraw(self, job_id: str, reason: str) -> None:
        """Cancel a job that another will replace, and wait for its end. Its pull request's upkeep goes on."""
        await cancel(self.fleet, job_id, user_name(), reason)
        await self.wait_for_end(job_id)

    async def interrupt(self, job_id: str) -> bool:
        """Cancel a job whose fleet is about to stop, and return whether it has ended in time."""
        await cancel(self.fleet, job_id, user_name(), "interrupted")
        if await self._poll_end(job_id, INTERRUPT_SECONDS) is None:
            return False

        async def settled_job() -> JobState | None:
            job = await self._poll_end(job_id, 0)
            if job is None or job.ledger.open:
                return None
            return job

        # The summary would otherwise show the estimates for a worker's death, which are much higher.
        await wait_for(settled_job, SETTLE_SECONDS)
        return True

    async def undo(
        self, wanted: str | None, paths: Sequence[str] = (), *, keeps_drop: bool = False
    ) -> Undone:
        await require_started_job(self.fleet.jobs(), wanted)
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if job.ends_as is not None and not job.ended:
            job = await self.wait_for_end(job.job_id)
        return await undo(self.fleet, job, tuple(paths), state, keeps_drop=keeps_drop)

    async def put_first(self, wanted: str) -> None:
        """Record that the next update is to put the commits of the goal `wanted` before the other goals'."""
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if state is not None:
            await put_first(self.fleet, job, state)

    async def keep(self, wanted: str) -> None:
        """Restore the goal `wanted`, which the user has dropped, after other work turned out to need it."""
        job, state = await find_job_or_task(self.fleet.jobs(), wanted)
        if state is not None:
            await take_back_drop(self.fleet, job, state)

    async def wait_for_end(self, job_id: str) -> JobState:
        self.on_note(f"Waiting for job {job_id} to end…")
        if (job := await self._poll_end(job_id, END_SECONDS)) is None:
            reason = f"job {job_id} has not ended within {END_SECONDS:.0f} s"
            raise Unavailable("fleet", reason, f"See what it waits for: convoy watch {job_id}")
        return job

    async def _poll_end(self, job_id: str, seconds: float) -> JobState | None:
        async def ended_job() -> JobState | None:
            job = await read_through_outage(partial(self.fleet.jobs().job, job_id), self.settings)
            if job is not None and job.ended:
                return job
            return None

        return await wait_for(ended_job, seconds)

    async def _after_end(self, action: Callable[[], Awaitable[Continuation]]) -> Continuation:
        """Run an action. Repeat it if its job was ending, or its successor was planned during an outage."""
        git_wait = self._git_wait()
        while True:
            continuation = await action()
            successor = continuation.successor
            if continuation.is_ending:
                await self.wait_for_end(continuation.job.job_id)
            elif successor is None or not await git_wait.await_host(successor.repository):
                return continuation

    def _git_wait(self) -> GitHostWait:
        return GitHostWait(self.fleet.cache, self.on_note, is_enabled=self.waits_for_git)
