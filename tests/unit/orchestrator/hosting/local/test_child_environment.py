"""The environment of a local fleet's processes."""

import json

import pytest

from codeconvoy.orchestrator.fleet.addresses import Connection
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.local_fleet import child_environment


@pytest.mark.parametrize(("given", "seconds"), [("3600", 5), ("1", 1)])
def test_a_local_fleet_stops_quickly_whatever_the_grace_period(tmp_path, given, seconds):
    connection = Connection(kafka="", redis="", prefix="p", partitions=1)
    settings = load_settings(data=tmp_path, grace_seconds=given)
    environment = child_environment(settings, connection, {"CONVOY_GRACE_SECONDS": given})
    assert float(environment["CONVOY_GRACE_SECONDS"]) == seconds


def test_the_processes_get_the_brokers_login_besides_the_users_options(tmp_path):
    connection = Connection(
        kafka="", redis="", prefix="p", partitions=1, kafka_options={"sasl.password": "new"}
    )
    settings = load_settings(data=tmp_path, kafka_options={"sasl.password": "other", "linger.ms": 5})
    options = child_environment(settings, connection, {})["CONVOY_KAFKA_OPTIONS"]
    assert json.loads(options) == {"sasl.password": "new", "linger.ms": 5}
