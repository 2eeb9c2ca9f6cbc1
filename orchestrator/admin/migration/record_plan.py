"""Plans every record of the new logs. The same old data always gives the same records at the same offsets."""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import msgspec

from codeconvoy.orchestrator.admin.migration.old_files import OldFile
from codeconvoy.orchestrator.admin.migration.old_jobs import OldJob
from codeconvoy.orchestrator.admin.migration.old_records import OldEvent, OldFact
from codeconvoy.orchestrator.admin.migration.workspaces import SOURCE, NewWorkspace
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.topics import Topics, partition_of
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.runtime.bus.protocol import TopicPartition


@dataclass(slots=True)
class MigrationSummary:
    """Counts of what a migration has carried over and left out."""

    prefix: str
    workspaces: int = 0
    changes: int = 0
    jobs: int = 0
    unfinished: list[str] = field(default_factory=list)
    """Jobs that had not ended, and are cancelled now."""
    drafts: dict[str, str] = field(default_factory=dict)
    """The file of each task whose conflict was unresolved."""
    notes: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    has_newer_data: bool = False
    """A later version has worked under the old prefix, too."""


class MigrationPlan:
    """The records that a migration will write, by partition, and a summary of them for the user."""

    def __init__(self, topics: Topics, open_commit: Callable[[str, str], Source]) -> None:
        self.summary = MigrationSummary(topics.prefix)
        self.logs = defaultdict[TopicPartition, list[Any]](list)
        self._topics = topics
        self._open_commit = open_commit

    def add(self, events: Iterable[OldEvent], facts: Iterable[OldFact]) -> None:
        """Convert old events and job facts, given in log order, and append the new records to the plan.

        Duplicates among the old records are skipped.
        """
        files = defaultdict[str, dict[str, dict[str, OldEvent]]](dict)
        for event in events:
            files[event.workspace].setdefault(event.file_path, {}).setdefault(event.event_id, event)
        jobs = defaultdict[str, list[OldJob]](list)
        for job in sorted(self._jobs(facts), key=lambda job: (job.submitted_at, job.job_id)):
            jobs[job.spec.workspace].append(job)
        for name in sorted({*files, *jobs}):
            workspace = NewWorkspace(name, jobs[name], self._log(self._topics.proposals, name))
            if begun := [job for job in jobs[name] if job.imports]:
                dead = {event_id for job in jobs[name] for event_id in job.dead_edits()}
                folded = {
                    path: OldFile(file_events.values(), dead) for path, file_events in files[name].items()
                }
                workspace.restore(folded, self._source(begun[-1]))
                self._add_workspace(workspace)
            elif files[name]:
                self.summary.left_out.append(f"workspace {name!r}: no job names its repository")
            for job in jobs[name]:
                self._add_job(job, workspace)

    def _jobs(self, facts: Iterable[OldFact]) -> Iterable[OldJob]:
        by_job = defaultdict[str, dict[str, OldFact]](dict)
        for fact in facts:
            by_job[fact.job_id].setdefault(fact.fact_id, fact)
        for job_id, own in by_job.items():
            if any("spec" in fact.payload for fact in own.values()):  # else a mistyped id was cancelled
                try:
                    yield OldJob(list(own.values()))
                except msgspec.ValidationError as error:
                    self.summary.left_out.append(f"job {job_id}, which is invalid: {error}")

    def _source(self, job: OldJob) -> Source | None:
        try:
            return self._open_commit(job.spec.repository, job.imports[-1]["commit"])
        except (BadInput, Unavailable) as error:
            self.summary.notes.append(
                f"Workspace {job.spec.workspace!r} keeps its history, but takes no new jobs: {error.reason}"
            )
            return None

    def _add_workspace(self, workspace: NewWorkspace) -> None:
        for draft in workspace.drafts:
            self._log(self._topics.results, draft.proposal.task_id).append(draft)
        self.summary.workspaces += 1
        self.summary.changes += workspace.state.changes
        self.summary.drafts |= workspace.forked
        self.summary.left_out += workspace.left_out

    def _add_job(self, job: OldJob, workspace: NewWorkspace) -> None:
        job_id = job.job_id
        log = self._log(self._topics.jobs, job.job_id)
        for number, payload in enumerate(job.restored(workspace.changes[job_id], workspace.forked)):
            fact_id = ids.derived(SOURCE, job_id, number)
            at = job.ended_at
            log.append(JobFact(fact_id=fact_id, job_id=job_id, timestamp=at, source=SOURCE, payload=payload))
        self.summary.jobs += 1
        self.summary.left_out += (f"the status of task {task_id}" for task_id in job.unknown_tasks())
        if not job.has_finished:
            self.summary.unfinished.append(job_id)

    def _log(self, topic: str, key: str) -> list[Any]:
        return self.logs[TopicPartition(topic, partition_of(key, self._topics.partitions))]
