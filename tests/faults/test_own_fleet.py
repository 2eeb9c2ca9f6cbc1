"""The fleet that `convoy run` starts recovers by itself. `make soak` has the faults that take minutes."""

import os
import signal

from tests.support.processes.own_fleet import own_fleet


def test_agents_work_on_while_redis_and_a_broker_that_can_not_come_back_at_first_are_restarted(tmp_path):
    with own_fleet(tmp_path) as fleet:
        run = fleet.start(2)
        fleet.wait_for_agents(run, 2)
        properties = fleet.data / "kafka" / "server.properties"
        working = properties.read_text()
        properties.write_text(f"{working}num.io.threads=many\n")
        for service in ("kafka", "redis"):
            os.kill(fleet.service(service), signal.SIGKILL)
        fleet.wait_for_text(run, "Invalid value many for configuration num.io.threads")
        properties.write_text(working)
        assert fleet.finish(run) == []
        assert "Kafka is running again" in run.output
