"""Gathers what `convoy prune` needs for its plan, from Kafka, the projection in Redis and git."""

import asyncio
from collections.abc import Callable, Mapping, Sequence, Set

from codeconvoy.orchestrator.admin.operations.dead_letters import letters_in
from codeconvoy.orchestrator.admin.operations.forget import read_ends
from codeconvoy.orchestrator.admin.pruning import holds
from codeconvoy.orchestrator.admin.pruning.log_scan import LogScan
from codeconvoy.orchestrator.admin.pruning.plan import (
    PruneHold,
    PrunePlan,
    PruneSubject,
    SubjectKind,
    SubjectUse,
    plan_pruning,
)
from codeconvoy.orchestrator.admin.pruning.remotes import RemoteObserver
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.submissions import SUBMISSIONS
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.orchestrator.views.results.inbox import read_inboxes
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS
from codeconvoy.workers.runtime.bus.dead_letter import all_letters
from codeconvoy.workers.runtime.bus.forgotten import Ends
from codeconvoy.workers.runtime.bus.protocol import TopicPartition

CATCH_UP_SECONDS = 60.0
_POLL_SECONDS = 0.1


class FleetSurvey:
    """A fleet's jobs, workspaces and records as `convoy prune` last read them, and why to keep each.

    A further `update` reads only the new records, and never removes a reason to keep something.
    """

    def __init__(
        self,
        fleet: Fleet,
        topics: Sequence[str],
        before: int,
        on_note: Callable[[str], None],
        *,
        gives_up: bool = False,
    ) -> None:
        self.fleet = fleet
        self.log = reader_of(fleet)
        self.before = before
        self.jobs: dict[str, JobState] = {}
        self.pending: dict[str, GoalView] = {}
        """A pending goal of each job that has one."""
        self.branches: dict[str, str] = {}
        """The result branch of each workspace."""
        self.kept_by_git: dict[str, str] = {}
        """The repository of each workspace with a pending result that may be given up."""
        self.gives_up = gives_up
        self.ends: Ends = {}
        """The offsets up to which the topics were read. On `submissions`, those of the orchestrator."""
        self.unread_submissions = 0
        self.mark_count = 0
        self._topics = topics
        self._remotes = RemoteObserver(fleet.cache, on_note)
        self._scan = LogScan(fleet, self.log, before)
        self._subjects = self._scan.subjects
        self.group_offsets = self._scan.group_offsets

    def plan(self, allowed: Set[PruneSubject] | None = None) -> PrunePlan:
        return plan_pruning(self._subjects, self._scan.partitions, self.before, allowed)

    async def read_oldest(self) -> dict[TopicPartition, int]:
        """Return the oldest offset that a process may still read in each partition, except `dead-letters`.

        A dead letter counts with the offset of its original record, since it may be retried.
        """
        topic = self.fleet.topics.dead_letters
        oldest = {at: use.start for at, use in self._scan.partitions.items()}
        for letter in letters_in(await all_letters(self.fleet.bus, topic), self.fleet.codec).values():
            origin = letter.header
            at = TopicPartition(origin.topic, origin.partition)
            oldest[at] = min(origin.offset, oldest.get(at, origin.offset))
        return {at: offset for at, offset in oldest.items() if at.topic != topic}

    async def update(self) -> None:
        """Read the new records of all topics, and update the jobs and the reasons to keep them.

        Raises:
            Unavailable: a log can't be read, or a process of the fleet does not catch up with it.
        """
        self.mark_count = (await self.log.marks()).count
        self.ends = await self._read_ends()
        await self._scan.read_up_to(self.ends)
        jobs = await self.fleet.jobs().load(self._scan.changed_jobs)
        if not self.jobs:  # a job that comes later is recent
            await self._read_results(jobs)
        for job in jobs:
            self._add_job(job)
        for owner, name in {(job.owner, job.membership.group.name) for job in jobs if job.membership.group}:
            await self._add_group(owner, name)
        for workspace in self._scan.results.keys() & self._subjects.keys():
            self._subjects[workspace].needs |= self._scan.results[workspace]
        self._hold_new_attachments()

    async def _read_results(self, jobs: Sequence[JobState]) -> None:
        for recorded in await read_inboxes(self.fleet, jobs):
            inbox = await asyncio.to_thread(self._remotes.refresh, recorded)
            self.branches.update((name, one.view.base.branch) for name, one in inbox.workspaces.items())
            for goal in holds.pending_goals(inbox, self.fleet.now()):
                ledger = inbox.workspaces.get(goal.workspace)
                may_go = self.gives_up and holds.has_only_landed_work(goal, self.fleet.now())
                if may_go and ledger and await asyncio.to_thread(self._remotes.is_kept_by_git, ledger):
                    self.kept_by_git[goal.workspace] = ledger.view.base.repository
                else:
                    self.pending.update((job.job_id, goal) for job in goal.jobs)

    async def _read_ends(self) -> Ends:
        topics = self.fleet.topics
        # These come first, so that the ends of `jobs` include the job of each submission that was read.
        submitted = (await read_ends(self.fleet, [topics.submissions])).get(topics.submissions, {})
        read = {
            number: min(end, await self._offset(SUBMISSIONS, number)) for number, end in submitted.items()
        }
        self.unread_submissions = sum(submitted.values()) - sum(read.values())
        ends = {**await read_ends(self.fleet, self._topics), topics.submissions: read}
        folds = {
            ORCHESTRATOR: topics.jobs,
            JOBS: topics.jobs,
            DETECTOR: topics.proposals,
            WORKSPACES: topics.proposals,
            RESULTS: topics.results,
        }
        for name, topic in folds.items():
            await self._wait_for(name, topic, ends.get(topic, {}))
        return ends

    async def _offset(self, fold: str, partition: int) -> int:
        return (await self.fleet.store(fold).load(partition, ())).offset

    async def _wait_for(self, fold: str, topic: str, ends: Mapping[int, int]) -> None:
        clock = asyncio.get_running_loop().time
        deadline = clock() + CATCH_UP_SECONDS
        for number, end in ends.items():
            while (offset := await self._offset(fold, number)) < end:
                if clock() > deadline:
                    reason = f"it has read {topic}/{number} only up to offset {offset} of {end}"
                    raise Unavailable(fold, reason, "Pruning needs a running fleet: see `convoy doctor`")
                await asyncio.sleep(_POLL_SECONDS)

    def _add_job(self, job: JobState) -> None:
        self.jobs[job.job_id] = job
        subject = PruneSubject(SubjectKind.JOB, job.job_id)
        use = self._subjects[subject]
        use.active_at = holds.finished_at(job)
        use.hold = use.hold or holds.hold_of_job(job)
        if goal := self.pending.get(job.job_id):
            use.hold = use.hold or holds.hold_of_goal(goal, self._remotes.unreachable)
        for partner in holds.partners_of(job):
            use.needs.add(partner)
            self._subjects[partner].needs.add(subject)
        for needed in holds.needs_of(job):
            use.needs.add(needed)
            self._subjects.setdefault(needed, SubjectUse())
        if job.spec is not None and holds.may_choose_workspace(job):
            use.needs |= self._scan.workspaces[job.spec.repository]

    async def _add_group(self, owner: str, name: str) -> None:
        projection = self.fleet.jobs()
        if group := await projection.group(owner, name):
            use = self._subjects[holds.group_subject(owner, name)]
            pulls = await read_group_pulls(projection, group)
            use.hold = use.hold or holds.hold_of_group(group, pulls)
            needed = holds.needed_members(group, pulls, gives_up=self.gives_up)
            use.needs.update(PruneSubject(SubjectKind.JOB, member.job_id) for member in needed)

    def _hold_new_attachments(self) -> None:
        """Keep a file that no job names yet: it is stored before its job is submitted."""
        named = {needed for use in self._subjects.values() for needed in use.needs}
        since = self.fleet.now() - DAY_MS
        for subject in self._scan.attachments - named:
            use = self._subjects[subject]
            if use.active_at > since:
                use.hold = PruneHold.NEW_ATTACHMENT
