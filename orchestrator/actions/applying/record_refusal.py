"""Records in Kafka that `convoy apply` has refused a result, so that `convoy status` stops suggesting it."""

import asyncio
import logging
import os
import uuid
from collections.abc import Sequence

from redis import RedisError

from codeconvoy.orchestrator.actions.applying.apply import PendingApply
from codeconvoy.orchestrator.actions.applying.merge_check import ResultRefused
from codeconvoy.orchestrator.actions.project.saved_output import without_output_name
from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.lookup import POLL_SECONDS
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import ApplyRefused, RefusalCause

logger = logging.getLogger(__name__)
RECORD_SECONDS = 10.0
MAX_REASON_CHARS = 500


async def after_refusal(fleet: Fleet, parts: Sequence[PendingApply], error: BadInput | Unavailable) -> None:
    """Record in Kafka why `convoy apply` has refused a result, and wait until the projection has that.

    An obstacle in the working tree, such as an uncommitted file, is not recorded: the user can remove it
    without a commit, and the record would then be out of date.
    """
    last = parts[-1]  # trial merges move only the head of the first part
    if isinstance(error, ResultRefused):
        cause = error.cause
    elif isinstance(error, Unavailable):
        cause = RefusalCause.NO_VERDICT
    else:
        return
    if last.plan.must_pick or (workspace := last.changes.workspace) is None:
        return  # a pick is no verdict on the whole result
    fact = ApplyRefused(
        head=last.target.head,
        workspace=workspace.name,
        change=workspace.changes,
        cause=cause,
        reason=find_redactor(os.environ)(without_output_name(error.reason))[:MAX_REASON_CHARS],
    )
    try:
        async with asyncio.timeout(RECORD_SECONDS):
            if inbox := await read_inbox_of(fleet, last.changes.latest, last.target.root):
                await _record(fleet, inbox.part_with(last.changes.latest).job.job_id, fact)
    except (TimeoutError, Unavailable, RedisError) as failure:  # the refusal itself matters more
        logger.warning("`convoy status` may not show this refusal yet: %s", str(failure) or "no answer")


async def _record(fleet: Fleet, job_id: str, fact: ApplyRefused) -> None:
    async def is_missing() -> bool:
        job = await fleet.jobs().job(job_id)
        return job is not None and job.apply_refusal != fact

    if await is_missing():
        await write_fact(fleet, job_id, fact, uuid.uuid4().hex)
    while await is_missing():  # noqa: ASYNC110 - the projector is another process
        await asyncio.sleep(POLL_SECONDS)
