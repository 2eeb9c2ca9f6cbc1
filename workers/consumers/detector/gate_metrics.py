"""Prometheus metrics of gates, from the states that the detector has stored."""

from typing import override

from prometheus_client import CollectorRegistry, Counter

from codeconvoy.schemas.workspace.state import Workspace
from codeconvoy.workers.runtime.engine.fold_consumer import Changes, Observer


class GateMetrics(Observer[Workspace]):
    """Prometheus counters of the gates' check runs, reused passes, flaky runs and red heads.

    A process counts only the workspaces of its own partitions, so the sum over all processes is right.
    """

    def __init__(self, registry: CollectorRegistry) -> None:
        self._runs = Counter("convoy_gate_runs", "Runs of checks by gates", registry=registry)
        text = "Runs that gates did not need, since the same files had passed the check"
        self._reused = Counter("convoy_gate_reused_passes", text, registry=registry)
        text = "Trees that have passed a gate's check after failing it"
        self._flaky = Counter("convoy_gate_flaky_runs", text, registry=registry)
        self._red = Counter(
            "convoy_gate_red_heads", "Times that a workspace has turned red", registry=registry
        )

    @override
    async def stored(self, changes: Changes[Workspace]) -> None:
        for workspaces in changes.values():
            for before, after in workspaces.values():
                if before is not None:
                    self._runs.inc(after.gate.runs - before.gate.runs)
                    self._reused.inc(after.gate.reused_passes - before.gate.reused_passes)
                    self._flaky.inc(after.gate.flaky - before.gate.flaky)
                    self._red.inc(before.gate.red is None and after.gate.red is not None)
