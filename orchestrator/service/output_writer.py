"""Writes the records that the orchestrator's fold returns to Kafka, with the IO that a fold must not do."""

import logging
from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import missing_worker_warnings
from codeconvoy.orchestrator.fleet.queues import Queues
from codeconvoy.schemas.errors import Forbidden, Refused
from codeconvoy.schemas.submissions import SubmissionAnswer
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Producer

logger = logging.getLogger(__name__)


class OutputWriter:
    """Writes the orchestrator's records to Kafka, and first creates the task topics that are missing.

    It adds warnings about missing workers to the answers to submissions. If the broker forbids writing
    updates for submitters, it drops those, so that the jobs go on.
    """

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._queues = Queues(fleet.bus, fleet.topics, fleet.all_roles())
        self._has_updates_topic = False

    async def write(self, producer: Producer, outputs: Sequence[Outgoing]) -> None:
        """Write the outputs of a batch.

        Raises:
            BusError, Unavailable: the batch has to be written again.
        """
        topic = self._fleet.topics.submission_updates
        await self._queues.create_for(outputs)
        await producer.write([await self._with_warnings(one) for one in outputs if one.topic != topic])
        if updates := [output for output in outputs if output.topic == topic]:
            await self._write_updates(producer, updates)

    async def _with_warnings(self, output: Outgoing) -> Outgoing:
        if output.topic != self._fleet.topics.submission_answers:
            return output
        answer = decoding.from_json(output.value, type=SubmissionAnswer)
        warnings = await missing_worker_warnings(self._fleet, answer.roles, answer.pool)
        return replace(
            output, value=msgspec.json.encode(replace(answer, warnings=answer.warnings + warnings))
        )

    async def _write_updates(self, producer: Producer, updates: Sequence[Outgoing]) -> None:
        """Write updates, unless the broker forbids it: the ACLs of an upgraded fleet may lack their topic."""
        try:
            if not self._has_updates_topic:
                await self._fleet.prepare([self._fleet.topics.submission_updates])
                self._has_updates_topic = True
            await producer.write(updates)
        except (Forbidden, Refused) as error:
            logger.warning("dropping %d updates for submitters: %s", len(updates), error)
