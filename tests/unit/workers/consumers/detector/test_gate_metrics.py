"""The detector counts what has happened at a gate since the state that it stored before."""

import asyncio

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.schemas.workspace.state import GateState, Workspace
from codeconvoy.workers.consumers.detector.gate_metrics import GateMetrics


def count(before, after):
    """Return the counters that a change of a gate raises. `before` is None if the state was only loaded."""
    registry = CollectorRegistry()
    change = (before and Workspace(name="w", gate=before), Workspace(name="w", gate=after))
    asyncio.run(GateMetrics(registry).stored({0: {"w": change}}))
    names = ("runs", "reused_passes", "flaky_runs", "red_heads")
    values = {name: registry.get_sample_value(f"convoy_gate_{name}_total") for name in names}
    return {name: value for name, value in values.items() if value}


def test_only_new_runs_count():
    before = GateState(runs=10, reused_passes=10, flaky=10)
    after = GateState(runs=13, reused_passes=12, flaky=11)
    assert count(before, after) == {"runs": 3, "reused_passes": 2, "flaky_runs": 1}
    assert count(None, after) == {}


@pytest.mark.parametrize(
    ("before", "after", "counted"), [(None, 0, {"red_heads": 1}), (1, 2, {}), (1, None, {})]
)
def test_a_red_head_counts_when_it_turns_red(before, after, counted):
    assert count(GateState(red=before), GateState(red=after)) == counted
