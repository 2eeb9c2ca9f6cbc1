"""Cancels a job."""

import uuid

from codeconvoy.orchestrator.fleet.client import SOURCE, write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas import ids
from codeconvoy.schemas.job_facts import CancelRequested, FactPayload, JobFact
from codeconvoy.workers.runtime.bus.protocol import Outgoing


async def cancel(fleet: Fleet, job_id: str, requested_by: str, reason: str) -> None:
    """Ask for a job to end now.

    Raises:
        Unavailable: the broker can't be reached.
    """
    await write_fact(
        fleet, job_id, CancelRequested(requested_by=requested_by, reason=reason), uuid.uuid4().hex
    )


async def write_fact(fleet: Fleet, job_id: str, payload: FactPayload, nonce: str) -> None:
    """Write one fact about a job."""
    fact = JobFact(
        fact_id=ids.derived("fact", job_id, type(payload).__name__, nonce),
        job_id=job_id,
        timestamp=fleet.now(),
        source=SOURCE,
        payload=payload,
    )
    fact_record = Outgoing(fleet.topics.jobs, job_id, fleet.codec.encode(fact))
    await write(fleet, fleet.tracing.stamped([fact_record]))
