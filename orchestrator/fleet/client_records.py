"""Writes records as a client of a fleet, in the name of the user."""

import getpass
import os
import uuid
from collections.abc import Mapping, Sequence

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas import ids
from codeconvoy.schemas.job_facts import FactPayload
from codeconvoy.schemas.proposals import ProposalPayload, ProposalRecord
from codeconvoy.schemas.text.advice import PREFIX_VARIABLE, AdvisedCommand, Audience, Medium
from codeconvoy.workers.runtime.bus.protocol import Outgoing

SOURCE = "client"


async def write(fleet: Fleet, outputs: Sequence[Outgoing]) -> None:
    """Write records to Kafka through a producer that is opened for this one call.

    Raises:
        Unavailable: the broker can't be reached.
        TooLarge: a record is over the cap.
    """
    await fleet.bus.partition_counts([])  # reports an unreachable broker long before a write times out
    producer = fleet.bus.producer(SOURCE)
    try:
        await producer.write(outputs)
    finally:
        await producer.close()


async def write_fact(fleet: Fleet, job_id: str, payload: FactPayload, nonce: str | None = None) -> None:
    """Write a fact about a job to the topic `jobs`.

    Calls with the same `nonce` write the same fact id. Without a nonce, each call writes a new fact.
    """
    if nonce is None:
        nonce = uuid.uuid4().hex
    fact_id = ids.derived("fact", job_id, type(payload).__name__, nonce)
    fact_record = fleet.facts(SOURCE).outgoing(job_id, fact_id, payload, fleet.now())
    await write(fleet, fleet.tracing.stamped([fact_record]))


async def write_facts(fleet: Fleet, by_job: Mapping[str, FactPayload]) -> None:
    facts = fleet.facts(SOURCE)
    now = fleet.now()
    if by_job:
        await write(fleet, [facts.outgoing(job, uuid.uuid4().hex, fact, now) for job, fact in by_job.items()])


def user_name() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:
        # A container may run under an id that has no name.
        return f"uid {os.getuid()}"


def current_owner() -> str:
    """Return the owner for whom this process starts and finds jobs."""
    return os.environ.get("CONVOY_OWNER") or user_name()


def current_audience() -> Audience:
    """Return who reads the commands that this process suggests: the owner, in a terminal or a container."""
    medium = Medium.CONTAINER if os.environ.get(PREFIX_VARIABLE) else Medium.TERMINAL
    return Audience(medium, current_owner())


async def write_workspace_fact(fleet: Fleet, workspace: str, payload: ProposalPayload) -> None:
    """Write a record about a workspace, not a task, to `proposals`, and wait until the projection has it."""
    record = ProposalRecord(
        workspace=workspace,
        job_id="",
        task_id="",
        round=1,
        source=f"{SOURCE}/{user_name()}",
        timestamp=fleet.now(),
        payload=payload,
    )
    await write(fleet, [Outgoing(fleet.topics.proposals, workspace, fleet.codec.encode(record))])
    await fleet.workspaces().catch_up(workspace)


def open_command(job_id: str) -> str:
    """Return the command that puts the result of a job into a worktree."""
    return current_audience().write(AdvisedCommand("open", job_id[:SHORT_ID]))
