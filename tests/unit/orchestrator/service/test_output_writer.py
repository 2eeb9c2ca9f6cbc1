"""What becomes of a batch whose updates the broker does not take."""

import asyncio

import pytest

from codeconvoy.orchestrator.service.output_writer import OutputWriter
from codeconvoy.schemas.errors import Forbidden, Refused, Unavailable
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.worlds.memory_fleet import MemoryFleet


def keys_written_despite(error, cache):
    fleet = MemoryFleet({}, cache).connect()
    update = Outgoing(fleet.topics.submission_updates, "update", b"{}")
    keys = []

    class Producer:
        async def write(self, outputs):
            if update in outputs:
                raise error
            keys.extend(output.key for output in outputs)

    asyncio.run(OutputWriter(fleet).write(Producer(), [update, Outgoing(fleet.topics.jobs, "fact", b"")]))
    return keys


@pytest.mark.parametrize("error", [Forbidden("Kafka", "denied", "Grant it"), Refused("too large")])
def test_an_update_that_can_never_be_written_stops_no_job(error, tmp_path, caplog):
    assert keys_written_despite(error, tmp_path) == ["fact"]
    assert "dropping 1 updates" in caplog.text


def test_an_outage_fails_the_batch_so_that_its_updates_are_written_again(tmp_path):
    with pytest.raises(Unavailable, match="no answer"):
        keys_written_despite(Unavailable("Kafka", "no answer", "Start it"), tmp_path)
