"""Checks and submits jobs, as a client.

A job is submitted as by any other program: as a record of `submissions`. A bad job file is refused before.
"""

import asyncio
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec
from opentelemetry.trace import SpanKind
from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.send_request import ANSWER_SECONDS, request
from codeconvoy.orchestrator.actions.uploads import store_uploads, without_uploads
from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.job_file.goals import resolve_goals
from codeconvoy.orchestrator.job_file.loading import check
from codeconvoy.orchestrator.job_file.plans import resolve_planner
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.life_cycle.beginning import (
    field_of,
    globs_of,
    named_paths,
    planned_tasks,
    unplannable,
)
from codeconvoy.schemas.job.life_cycle.submission_replies import has_free_key
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec, complete
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.git.remote.partial_clones import open_with_files
from codeconvoy.workers.git.selection import Selection, Skipped, select
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.publish import check_free
from codeconvoy.workers.project_settings.choice import choose_settings
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Reader
from codeconvoy.workers.tasks.proposal_writer import wait_for

START_SECONDS = 120.0
"""The time limit for the answer to a submission while the fleet is starting."""
CHOICE_SECONDS = 10.0
"""How long the workspace of an accepted job may take to reach the projection."""
LOOK_SECONDS = 2.0
"""The time limit for finding a job that was just submitted in the projection."""


@dataclass(frozen=True, slots=True)
class Preview:
    """The files and tasks that a job would have if it were submitted now."""

    spec: JobSpec
    """The job with its workspace, and with the repository as a worker finds it."""
    commit: str
    files: tuple[str, ...]
    absent: tuple[str, ...]
    """Named paths that the commit does not have: they may be created."""
    skipped: tuple[Skipped, ...]
    tasks: tuple[TaskSpec, ...]
    """The tasks of the first stage; empty if a planner or a finder makes them."""
    names_workspace: bool = True
    """If false, the fleet chooses the workspace, and `spec` has only the name of the first one."""
    short: JobSpec | None = None
    """The job before its convoy.toml is read. `spec` then has the settings that the client expects."""

    @property
    def submitted(self) -> JobSpec:
        workspace = self.spec.workspace if self.names_workspace else ""
        return msgspec.structs.replace(self.short or self.spec, workspace=workspace, ref=self.spec.ref)

    def with_efforts(self, efforts: Mapping[str, str]) -> Preview:
        """Return a copy in which the job also has `efforts`, the reasoning effort for each role's name."""

        def completed(spec: JobSpec) -> JobSpec:
            return msgspec.structs.replace(spec, efforts={**spec.efforts, **efforts})

        return replace(self, spec=completed(self.spec), short=self.short and completed(self.short))


def preview(job: JobSpec, roles: Mapping[str, Role], cache: Path) -> Preview:
    """Check a job against its repository, and return its files and tasks.

    Raises:
        BadInput: the job can't be done; names the field.
        Unavailable: the repository's server does not answer.
    """
    spec = complete(resolve_goals(resolve_planner(job, roles), roles))
    check(spec, roles)
    source = open_with_files(spec.repository, spec.ref, cache)
    short = spec if spec.awaits_settings else None
    if spec.awaits_settings:  # a local fleet has to know which workers to start
        spec = with_project_settings(spec, roles, source)
        check(spec, roles)
    check_free(source, spec.branch or f"convoy/{spec.workspace}")
    selection = _select(spec, lambda paths: select(source, globs_of(spec), spec.exclude, paths))
    files = tuple(file.path for file in selection.files)
    tasks: tuple[TaskSpec, ...] = ()
    are_tasks_known = not (spec.planner or spec.until or spec.purpose.is_update)
    if are_tasks_known:
        imported = Imported(commit=source.commit, files=files, absent=tuple(selection.absent))
        tasks = planned_tasks(without_uploads(spec), imported)
        error = unplannable(tasks)
        if error is not None:
            raise error
    return Preview(
        spec=spec,
        commit=source.commit,
        files=files,
        absent=selection.absent,
        skipped=selection.skipped,
        tasks=tasks,
        names_workspace=bool(job.workspace),
        short=short,
    )


def with_project_settings(spec: JobSpec, roles: Mapping[str, Role], source: Source) -> JobSpec:
    """Return a job's spec with the settings of its convoy.toml filled in, as the fleet will fill them in.

    The fleet's result differs if the job's ref moves before the git worker reads the file.
    """
    edits = spec.given.uncommitted if spec.given else ()
    files = SettingsFiles.at(source.repo, source.commit).with_edits(edits)
    return choose_settings(files, resolve_goals(spec, roles)).spec


def _select(spec: JobSpec, choose: Callable[[Sequence[str]], Selection]) -> Selection:
    """Return the job's files. An error about a path names the task that has it."""
    try:
        return choose(named_paths(spec.tasks))
    except BadInput as error:
        raise BadInput(field_of(spec, error.field), error.reason, error.remedy) from error


def submission_key(spec: JobSpec, given: str) -> str:
    """Return the key of a submission. All submissions with the same key start one job."""
    if spec.retry.job:
        return ids.retry_key(spec.retry.job)
    if spec.purpose.is_restart:
        return f"afresh-{spec.workspace}"
    return spec.retry.follow_up or given or uuid.uuid4().hex


async def submit(
    fleet: Fleet, spec: JobSpec, *, is_starting: bool = False, key: str = "", reader: Reader | None = None
) -> str:
    """Submit a job, wait until it is accepted, and return its id.

    If the fleet has the job, but takes long to read its repository, the answer is not waited for. A job that
    is submitted again under the same `key` is not started twice. For `reader`, see `request`.

    Raises:
        BadInput: the job is refused.
        Unavailable: the broker can't be reached, or no orchestrator has read the submission.
        TooLarge: the job does not fit a record.
    """
    key = submission_key(spec, key)
    job_id = ids.job_id(key.encode(), 0, 0)
    seconds = START_SECONDS if is_starting else ANSWER_SECONDS
    accepted = await request(fleet, key, lambda: write_submission(fleet, spec, key), seconds, reader)
    if accepted is not None:
        return accepted
    job_id, is_known = await _find_key_holder(fleet, job_id)
    if not is_known:
        reason = f"no answer within {seconds:.0f} s"
        remedy = (
            "The job is stored and may still start, so don't submit it again. "
            f"Once `convoy up` or `convoy orchestrator` runs: convoy watch {job_id}"
        )
        raise Unavailable("orchestrator", reason, remedy)
    return job_id


async def workspace_of(fleet: Fleet, job_preview: Preview, job_id: str) -> str:
    """Return the workspace of a job that was just submitted; empty if the fleet's choice is not known yet."""
    if job_preview.names_workspace:
        return job_preview.spec.workspace
    if (imported := await wait_for_import(fleet, job_id)) is None:
        return ""
    if imported.choice:
        return imported.choice.workspace
    return job_preview.spec.workspace


async def wait_for_import(fleet: Fleet, job_id: str) -> Imported | None:
    """Wait until the git worker has read a new job's repository, and return its `Imported` record.

    Return None if the job is queued, or if the record does not come within `CHOICE_SECONDS`.
    """
    try:
        async with asyncio.timeout(CHOICE_SECONDS):
            job = await wait_for(lambda: fleet.jobs().job(job_id), CHOICE_SECONDS)
            if job is None or job.is_queued:
                return None
            return await wait_for(lambda: fleet.jobs().imported(job_id), CHOICE_SECONDS)
    except Unavailable, RedisError, TimeoutError:  # the job is submitted all the same
        return None


async def explain_queueing(fleet: Fleet, job_id: str) -> str:
    """Return why a job that was just submitted is queued; empty if it is not known to be."""
    with suppress(Unavailable, RedisError, TimeoutError):  # the job is submitted all the same
        async with asyncio.timeout(LOOK_SECONDS):
            job = await wait_for(lambda: fleet.jobs().job(job_id), LOOK_SECONDS)
            if job is not None and job.is_queued:
                return job.pause_reason(job.updated_at)
    return ""


async def _find_key_holder(fleet: Fleet, job_id: str) -> tuple[str, bool]:
    """Return the job that now has the key of this one, and whether the projection is known to have it."""
    try:
        async with asyncio.timeout(LOOK_SECONDS):
            while (job := await fleet.jobs().job(job_id)) is not None and has_free_key(job):
                job_id = ids.next_job_id(job_id)
            return job_id, job is not None
    except Unavailable, TimeoutError:
        return job_id, False


async def write_submission(fleet: Fleet, spec: JobSpec, key: str) -> str:
    """Submit a job under a key, without waiting. Return the id that it will have.

    Raises:
        Unavailable: the broker can't be reached.
        TooLarge: the job does not fit a record.
    """
    job_id = ids.job_id(key.encode(), 0, 0)
    attributes = {
        "messaging.system": "kafka",
        "messaging.operation.name": "send",
        "messaging.operation.type": "send",
        "messaging.destination.name": fleet.topics.submissions,
        "convoy.job.id": job_id,
    }
    await store_uploads(fleet, spec.all_attachments)
    with fleet.tracing.begin("convoy.submit", {}, SpanKind.PRODUCER, attributes):
        record = Outgoing(fleet.topics.submissions, key, _as_json(without_uploads(spec)))
        await write(fleet, fleet.tracing.stamped([record]))
    return job_id


def _as_json(spec: JobSpec) -> bytes:
    """Encode a job without the empty fields of its tasks: a retry may list thousands of them."""
    job = msgspec.to_builtins(spec)
    for part in (job, job["retry"]):
        part["tasks"] = [
            {name: value for name, value in task.items() if value not in ("", (), None)}
            for task in part["tasks"]
        ]
    return msgspec.json.encode(job)
