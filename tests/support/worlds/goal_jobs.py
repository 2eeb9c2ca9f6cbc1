"""Jobs of goals with a real check and real git, on a fleet in memory that stands still between calls."""

import asyncio
import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from codeconvoy.orchestrator.actions.applying.apply import Applied, ApplyOptions
from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.actions.applying.record_refusal import after_refusal
from codeconvoy.orchestrator.actions.applying.selection import apply_together, prepare_wanted
from codeconvoy.orchestrator.actions.continuing.tell import tell
from codeconvoy.orchestrator.actions.continuing.update import update
from codeconvoy.orchestrator.actions.publishing.undo import undo
from codeconvoy.orchestrator.actions.submit import write_submission
from codeconvoy.orchestrator.admin.audit.audit import Sources, audit
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import IN_GIT, Edit, Proposed
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.coding.rounds.briefing import wait_for_verdict
from codeconvoy.workers.snapshots.snapshots import Snapshots
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet, approving

ROLE = "coder"
REVIEWER = "reviewer"
Files = dict[str, str]
Edits = Mapping[str, str | None]
Script = Callable[[Task, str, Files], Edits | tuple[Edits, AgentReport] | Asked]
"""Takes a task, its request and the newest files. Returns its edits, perhaps with a report, or a question."""


@dataclass
class _Coder:
    """Stands for a coding agent. Each of its rounds would be a model call."""

    script: Script
    handlers: Any
    rounds: list[Task]
    pause: asyncio.Lock
    held: Mapping[str, asyncio.Event]

    async def execute(self, task: Task) -> Proposed:
        if task.goal in self.held:
            await self.held[task.goal].wait()
        async with self.pause:
            workspaces = self.handlers.workspaces
        if task.awaits_preflight:
            await wait_for_verdict(self.handlers.fleet.jobs(), task, math.inf)
        number = (await workspaces.snapshot(task.workspace, (), task.after)).number
        tree = await Snapshots(self.handlers.files).read(task.workspace, number)
        files = {path: tree.contents.read(entry.blob).decode() for path, entry in tree.files.items()}
        self.rounds.append(task)
        title = await self._request(task)
        written = self.script(task, title, files)
        if isinstance(written, Asked):
            return Proposed(snapshot=number, result=written, role=task.role)
        worked = Worked(delivered=task.last_message)
        if isinstance(written, tuple):
            written, report = written
            worked = Worked(delivered=task.last_message, report=report)
        edits = []
        for path, text in written.items():
            versions, base = await workspaces.versions(task.workspace, path), tree.files.get(path)
            offset = next((one.offset for one in reversed(versions) if one.entry == base), IN_GIT)
            content = None if text is None else text.encode()
            result = None if content is None else Entry(blob=blob_id(content))
            edits.append(Edit(path=path, base=base, result=result, found_at=offset, content=content))
        return Proposed(
            snapshot=number,
            began=number,
            edits=tuple(edits),
            terms=task.terms,
            result=worked,
            role=task.role,
            summary=title,
            message=title,
        )

    async def _request(self, task: Task) -> str:
        """Return the last message or the goal. A real agent gets the change to adapt as its draft."""
        carried = task.carried
        if carried and carried.change and task.last_message == carried.delivered:
            changes = await self.handlers.workspaces.changes(carried.workspace)
            return changes[carried.change - 1].summary
        if task.messages:
            return task.messages[-1].text
        return task.goal

    async def close(self) -> None:
        pass


@dataclass
class _GoalFleet(MemoryFleet):
    rounds: list[Task] = field(default_factory=list)
    pause: asyncio.Lock = field(default_factory=asyncio.Lock)
    """No agent begins a round while a test holds it."""
    held: dict[str, asyncio.Event] = field(default_factory=dict)
    """The agent of each of these goals waits for its event, while the others work."""

    @property
    def roles(self) -> Mapping[str, Role]:
        return {**super().roles, ROLE: Role(ROLE, RoleKind.EDIT, ROLE, CODING_AGENT)}

    def _handler(self, role: str):
        if role != ROLE:
            return super()._handler(role)
        handlers = self.handlers(f"{role}/1")
        return handlers.for_executor(_Coder(self.agents[role], handlers, self.rounds, self.pause, self.held))


class GoalJobs:
    """Does what a user's commands do, and waits for the end of their jobs."""

    def __init__(self, repo: Path, script: Script, check: str, runner: asyncio.Runner, **limits: Any) -> None:
        self.repo = repo
        self.check = check
        # `runner.run` formats each result twice while it restores its signal handler.
        self.wait = runner.get_loop().run_until_complete
        self.memory = _GoalFleet({ROLE: script, REVIEWER: approving}, repo.parent / "cache", **limits)
        self.fleet = self.memory.connect()
        self.rounds = self.memory.rounds
        """The tasks for which the agent has run."""
        self._submitted = 0
        self._runner = runner
        self._running = AsyncExitStack()

    def start(self) -> None:
        self._runner.run(self._running.enter_async_context(self.memory.running(services=(RUNNER_ROLE,))))

    def stop(self) -> None:
        self._runner.run(self._running.aclose())

    def restart(self) -> None:
        """Restart the fleet as with an empty Redis."""
        self.stop()
        for store in self.memory.stores.values():
            store.__init__()
        self.start()

    def submit(self, spec: JobSpec) -> str:
        self._submitted += 1
        return self.wait(write_submission(self.fleet, spec, f"job-{self._submitted}"))

    def finish(self, spec: JobSpec) -> JobState:
        return self.wait(self.memory.end_of(self.submit(spec)))

    def spec(self, *goals: str, **fields: Any) -> JobSpec:
        tasks = tuple(TaskSpec(role=ROLE, goal=goal) for goal in goals)
        pipeline = Pipeline(generate=(), review=(), test=())
        fields = {"check": self.check, "preflight": False, "fresh_check": False, **fields}
        return JobSpec(repository=str(self.repo), tasks=tasks, pipeline=pipeline, **fields)

    def run(self, *goals: str, **fields: Any) -> JobState:
        return self.finish(self.spec(*goals, **fields))

    def tell(self, goal_id: str, text: str) -> JobState:
        return self.finish(self.wait(tell(self.fleet, goal_id, text)).successor)

    def update(self, job: JobState) -> JobState | None:
        """Return the job that has updated a result; None if it was up to date."""
        successor = self.wait(update(self.fleet, job)).successor
        if successor is None:
            return None
        return self.finish(successor)

    def undo(self, wanted: str, **options: Any) -> None:
        job, state = self.wait(find_job_or_task(self.fleet.jobs(), wanted))
        self.wait(undo(self.fleet, job, (), state, **options))

    def apply(self, wanted: str | None = None, *, squash: bool = False, **options: Any) -> Applied:
        parts = self.wait(prepare_wanted(self.fleet, wanted, self.repo, squash=squash))
        try:
            applied = apply_together(parts, ApplyOptions(**options))
        except (BadInput, Unavailable) as error:
            self.wait(after_refusal(self.fleet, parts, error))
            raise
        self.wait(record_applied(self.fleet, parts[-1].changes.latest))
        return applied

    def apply_as_advised(self, **options: Any) -> Applied:
        """Apply the result, by id if that is needed, as for a named workspace."""
        inbox = self.wait(read_inbox(self.fleet, self.repo))
        return self.apply(inbox.result_job.job_id if inbox.needs_id else None, **options)

    def audit(self):
        memory = self.memory
        self.wait(memory.settle())
        sources = Sources(memory.bus, CODEC, memory.topics, memory.store, memory.workspaces(), memory.cache)
        return self.wait(audit(sources))


def goal_ids(job: JobState) -> dict[str, str]:
    """Return the ids of a job's new goals, by their texts."""
    tasks = (state.task for state in job.tasks.values() if state.unit and not state.task.continues)
    return {task.goal: task.task_id for task in tasks}


@contextmanager
def goal_jobs(repo: Path, script: Script, check: str, **limits: Any) -> Iterator[GoalJobs]:
    with asyncio.Runner() as runner:
        jobs = GoalJobs(repo, script, check, runner, **limits)
        jobs.start()
        try:
            yield jobs
        finally:
            jobs.stop()
