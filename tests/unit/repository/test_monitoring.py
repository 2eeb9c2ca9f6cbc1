"""Metrics, dashboards, alerts and the page about them agree, and each alert fires for its fault."""

import re
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
import yaml
from prometheus_client import CollectorRegistry, generate_latest
from redis.asyncio import Redis

from codeconvoy.orchestrator.hosting.processes.redis_metrics import RedisMetrics
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.orchestrator.service.ceiling_watch import CeilingMetrics
from codeconvoy.orchestrator.service.expected_intakes import ExpectedIntakes
from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.orchestrator.service.job_queue import QueueMetrics
from codeconvoy.orchestrator.service.pull_metrics import PullMetrics
from codeconvoy.orchestrator.service.submission_metrics import SubmissionMetrics
from codeconvoy.orchestrator.ui.cli.intake_monitor import IntakeMonitor
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.consumers.detector.gate_metrics import GateMetrics
from codeconvoy.workers.consumers.runner.metrics import RunnerMetrics
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.runtime.engine.metrics import Families
from tests.support.dashboards import DIRECTORY, PANELS, written
from tests.support.models.scripted_provider import Server
from tests.support.pages import ROOT, anchors
from tests.support.servers.prometheus import RULES, alerts, promtool

PAGE = ROOT / "docs" / "reference" / "metrics.md"
RUNBOOK = ROOT / "docs" / "guides" / "runbook.md"
INTAKE = 'convoy_ticket_intake_up{owner="ann",group="backlog"}'
REFUSED = 'convoy_ticket_poll_failed{group="backlog",cause="access"}'
FAILED = 'convoy_ticket_poll_failed{group="backlog",cause="other"}'
WORKING = 'convoy_tickets{group="backlog",state="working"}'
GIT = 'convoy_agents{role="git",state="working"}'
BUSY = 'convoy_runners{state="busy",instance="a"}'
IDLE = 'convoy_runners{state="idle",instance="a"}'
PIECES = 'convoy_pieces_waiting{instance="a"}'
DETECTED = 'convoy_records_total{engine="detector"}'
RETEST = 'convoy_retest_age_seconds{instance="a"}'
NO_LANDINGS = {'convoy_proposals_total{outcome="landed"}': "7x60"}
LONG_WAIT = {"convoy_gate_wait_seconds": "3000+60x60"}
HEALTHY = {
    BUSY: "1x60",
    IDLE: "0x60",
    PIECES: "0x38 20 20 0x20",
    'convoy_ticket_intake_expected{owner="ann",group="backlog"}': "1x60",
    INTAKE: "1x40 stale _x5 1x10",
    REFUSED: "0x43 1 1 0x15",
    FAILED: "0x30 1x20 0x10",
    WORKING: "1x60",
    GIT: "0x60",
    'convoy_tickets_waiting{group="backlog",waits_for="budget"}': "3x60",
    'convoy_tickets_waiting{group="backlog",waits_for="person"}': "9x60",
    "convoy_refused_pull_requests": "0x60",
    RETEST: "0x60",
    "convoy_merge_queue_wait_seconds": "0+60x60",
    'convoy_worker_sick{role="runner",host="build-1"}': "1x9 0x50",
    'convoy_healthy{component="orchestrator"}': "1x60",
    'convoy_healthy{component="projector"}': "1x60",
    'convoy_healthy{component="detector"}': "1x60",
    "convoy_oldest_undecided_proposal_seconds": "20x60",
    "convoy_gate_wait_seconds": "600x60",
    'convoy_proposals_total{outcome="landed"}': "0+5x60",
    'convoy_lag_records{engine="detector"}': "0 3 0 8 2x56",
    DETECTED: "0+9x60",
    'convoy_stopped_partitions{engine="detector"}': "0x60",
    'convoy_open_tasks{role="isort",status="dispatched"}': "12x60",
    'convoy_open_tasks{role="merge",status="merging"}': "2x60",
    'convoy_open_tasks{role="editor",status="human"}': "1x60",
    'convoy_agents{role="isort",state="working"}': "4x60",
    'convoy_agents{role="merge",state="working"}': "0x60",
    'convoy_lag_records{engine="projector.jobs"}': "10x60",
    'convoy_records_total{engine="projector.jobs"}': "0+600x60",
    'convoy_breaker_state{provider="openai",state="closed"}': "1 1 0 1x57",
    'convoy_dead_letters_total{engine="isort"}': "0x60",
    "convoy_jobs_nearly_out_of_budget": "0x60",
    'convoy_job_seconds_count{status="succeeded"}': "0+9x60",
    'convoy_job_seconds_count{status="failed"}': "0+1x60",
    'convoy_submissions_total{outcome="refused"}': "0x40 1x20",
    'convoy_broker_reachable{component="git"}': "1x44 0 1x14",
    "convoy_redis_memory_used_ratio": "0.5x60",
    'convoy_ceiling_used_ratio{scope="fleet"}': "0.7x60",
    'convoy_build_info{version="a"}': "1x60",
    'convoy_build_info{version="a",instance="second"}': "1x60",
}
"""Series of a fleet at work, with a value each minute."""
FAULTS: Mapping[str, Mapping[str, str]] = {
    "ConvoyNothingLands": {
        "convoy_oldest_undecided_proposal_seconds": "0+60x60",
        **NO_LANDINGS,
    },
    "ConvoyWorkerSick": {'convoy_worker_sick{role="runner",host="build-2"}': "0x40 1 1 0x17"},
    "ConvoyTooFewRunners": {PIECES: "3x60"},
    "ConvoyCheckSlow": {"convoy_gate_wait_seconds": "0+60x60", PIECES: "0x60"},
    "ConvoyGateStalled": {**LONG_WAIT, BUSY: "0x60", IDLE: "1x60"},
    "ConvoyPartitionStopped": {'convoy_stopped_partitions{engine="detector"}': "1x60"},
    "ConvoyComponentMissing": {'convoy_healthy{component="detector"}': "1 1 stale"},
    "ConvoyRoleWithoutWorkers": {'convoy_agents{role="merge",state="working"}': "0 0 stale"},
    "ConvoyProjectionBehind": {'convoy_lag_records{engine="projector.jobs"}': "0+500x60"},
    "ConvoyBreakerOpen": {'convoy_breaker_state{provider="openai",state="closed"}': "0x60"},
    "ConvoyDeadLetters": {'convoy_dead_letters_total{engine="isort"}': "0x40 1x20"},
    "ConvoyBudgetNearlyUsedUp": {"convoy_jobs_nearly_out_of_budget": "1x60"},
    "ConvoyCeilingNearlyReached": {'convoy_ceiling_used_ratio{scope="owner",owner="ci"}': "0.9x60"},
    "ConvoyJobsFailing": {'convoy_job_seconds_count{status="succeeded"}': "0+2x60"},
    "ConvoySubmissionsRefused": {'convoy_submissions_total{outcome="refused"}': "0x40 3x20"},
    "ConvoyBrokerLost": {'convoy_broker_reachable{component="git"}': "1x40 0x20"},
    "ConvoyRedisNearlyFull": {"convoy_redis_memory_used_ratio": "0.5+0.01x60"},
    "ConvoyMixedVersions": {'convoy_build_info{version="b",instance="third"}': "1x60"},
    "ConvoyForgeRefusesToken": {REFUSED: "1x60", "convoy_refused_pull_requests": "4x60"},
    "ConvoyIntakeMissing": {INTAKE: "1 1 stale"},
    "ConvoyTicketPollsFailing": {FAILED: "1x60"},
    "ConvoyBacklogOutOfBudget": {WORKING: "0x60"},
    "ConvoyMergeQueueStalled": {"convoy_merge_queue_wait_seconds": "7000+60x60"},
}
OTHER_STOPS = {
    "an intake that was never scraped": ("ConvoyIntakeMissing", {INTAKE: "_x60"}),
    "a hanging intake": ("ConvoyIntakeMissing", {INTAKE: "0x60"}),
    "only the git worker's token": ("ConvoyForgeRefusesToken", {"convoy_refused_pull_requests": "4x60"}),
    "a backlog without a git worker": ("ConvoyRoleWithoutWorkers", {INTAKE: "1x60", GIT: "0 stale"}),
    "polls without a broker": ("ConvoyBrokerLost", {"convoy_broker_reachable": "0x60", FAILED: "1x60"}),
    "a queue and tasks without a runner": (
        "ConvoyRoleWithoutWorkers",
        {**FAULTS["ConvoyMergeQueueStalled"], 'convoy_open_tasks{role="runner",status="queued"}': "1x60"},
    ),
}
"""Further ways in which a backlog stops, each with its only alert."""
SPARE = 'convoy_runners{state="idle",instance="b"}'
OTHER_POOL = {
    'convoy_runners{state="idle",pool="api"}': "1x60",
    'convoy_runners{state="busy",pool="api"}': "0x60",
}
GATES = {
    "a long wait with waiting pieces": (["ConvoyTooFewRunners"], {**LONG_WAIT, PIECES: "3x60"}),
    "a runner that is idle between pieces": (
        ["ConvoyTooFewRunners"],
        {PIECES: "3x39 0 3x20", IDLE: "0x39 1 0x20", BUSY: "1x39 0 1x20"},
    ),
    "an idle runner in another pool": (["ConvoyTooFewRunners"], {PIECES: "3x60", **OTHER_POOL}),
    "a runner that has just joined": ([], {PIECES: "3x43 0x16", SPARE: "_x44 1x15"}),
    "a slow suite beside an idle runner": (["ConvoyCheckSlow"], {**LONG_WAIT, PIECES: "0x60", SPARE: "1x60"}),
    "pieces beside an idle runner": (
        ["ConvoyGateStalled"],
        {**LONG_WAIT, PIECES: "3x60", SPARE: "1x60"},
    ),
    "a long wait in a pool without runners": (
        ["ConvoyGateStalled"],
        {'convoy_gate_wait_seconds{pool="api"}': "3000+60x60"},
    ),
}
"""States of gates and runners, each with its alerts."""
LONG_QUEUE = FAULTS["ConvoyMergeQueueStalled"]
LONG_CHECKS = {
    "a gate's check of two hours": (
        ["ConvoyCheckSlow"],
        {"convoy_gate_wait_seconds": "4500+60x60", PIECES: "0x60", **NO_LANDINGS},
    ),
    "a detector that handles no records": (["ConvoyNothingLands"], {**NO_LANDINGS, DETECTED: "9x60"}),
    "a stuck detector beside a working one": (
        ["ConvoyNothingLands"],
        {**NO_LANDINGS, 'convoy_lag_records{engine="detector",instance="b"}': "2x60"},
    ),
    "a retest of over two hours": ([], {**LONG_QUEUE, **NO_LANDINGS, RETEST: "6900+60x60"}),
    "a merge soon after that retest": ([], {**LONG_QUEUE, RETEST: "6900+60x30 0x29"}),
    "no merge long after that retest": (
        ["ConvoyMergeQueueStalled"],
        {**LONG_QUEUE, RETEST: "6900+60x5 0x54"},
    ),
    "retests that pushes restart": (["ConvoyMergeQueueStalled"], {**LONG_QUEUE, RETEST: "0+60x9 " * 6}),
    "a queue without any runner": (["ConvoyMergeQueueStalled"], {**LONG_QUEUE, RETEST: "_x60"}),
}
"""Healthy checks that take hours, and the faults that resemble them, each with its alerts."""
HANGING = {'convoy_healthy{component="projector"}': "1 1 0x58"}


@pytest.fixture(scope="module")
def exposed() -> str:
    """What a process with all components would serve at /metrics."""
    registry = IntakeMonitor("ann", "backlog", 60, 0).registry
    Families(registry)
    GateMetrics(registry)
    RunnerMetrics(registry)
    PullMetrics(registry, lambda: 0)
    ExpectedIntakes(registry)
    CeilingMetrics(registry)
    QueueMetrics(registry)
    RedisMetrics(registry)
    SubmissionMetrics(registry, Topics("p"))
    ModelMetrics(registry)
    JobMetrics(registry, lambda: time.time_ns() // 1_000_000)
    StatusServer(registry, (), "127.0.0.1", 0).close()
    return generate_latest(registry).decode()


def known(exposed: str) -> set[str]:
    """The names of the metrics. Processes serve no times of creation."""
    return {name for name in re.findall(r"^# TYPE (\w+)", exposed, re.MULTILINE) if "_created" not in name}


def names_in(text: str) -> set[str]:
    return {re.sub(r"_(bucket|count|sum)$", "", name) for name in re.findall(r"\bconvoy_\w+", text)}


@pytest.mark.prometheus
def test_the_names_follow_prometheus_conventions(exposed: str) -> None:
    promtool("check", "metrics", given=exposed)


def test_the_page_lists_every_metric(exposed: str) -> None:
    listed = re.findall(r"^\| `(convoy_\w+)` ", PAGE.read_text(), re.MULTILINE)
    assert sorted(listed) == sorted(known(exposed))


def queries() -> Iterator[str]:
    yield from (query for panels in PANELS.values() for query in panels.values())
    yield from (str(alert["expr"]) for alert in alerts().values())


def test_queries_name_metrics_that_are_exposed(exposed: str) -> None:
    assert [query for query in queries() if not names_in(query) <= known(exposed)] == []


def test_what_models_cost_is_exposed_before_their_first_call() -> None:
    """Prometheus' `increase` and `rate` take no notice of a series' first value."""
    registry = CollectorRegistry()
    chain = Chain(Redis(), "p", ModelMetrics(registry), time.monotonic)
    chain.around(Role("a", RoleKind.EDIT, "", "openai", model="m"), Server())
    JobMetrics(registry, lambda: 0)
    series = {sample.name for metric in registry.collect() for sample in metric.samples}
    queries = " ".join(PANELS["the money"].values())
    assert set(re.findall(r"(?:increase|rate)\((\w+)", queries)) <= series


def test_the_dashboards_are_as_generated() -> None:
    """If not: python -m tests.support.dashboards"""
    assert {file: file.read_text() for file in (DIRECTORY / "dashboards").iterdir()} == written()


@pytest.mark.prometheus
@pytest.mark.parametrize("name", ["prometheus.yml", "prometheus-local.yml"])
def test_the_configuration_is_valid(name: str) -> None:
    promtool("check", "config", str(ROOT / "deploy" / name))


def test_every_alert_has_a_runbook() -> None:
    for alert in alerts().values():
        page, _, anchor = alert["annotations"]["runbook"].partition("#")
        assert ROOT / page == RUNBOOK
        assert anchor in anchors(RUNBOOK)


@pytest.mark.prometheus
def test_each_alert_fires_for_its_fault_and_is_silent_without_one(tmp_path: Path) -> None:
    assert set(FAULTS) == set(alerts())
    cases = [case("healthy", {}, firing=[])]
    cases += [case(name, fault, firing=[name]) for name, fault in FAULTS.items()]
    cases += [case(title, fault, firing=[name]) for title, (name, fault) in OTHER_STOPS.items()]
    cases += [case(title, series, firing=names) for title, (names, series) in (GATES | LONG_CHECKS).items()]
    cases.append(case("a hanging component", HANGING, firing=["ConvoyComponentMissing"]))
    named = {"expr": 'count by (host) (ALERTS{alertstate="firing"})', "eval_time": "45m"}
    host = {**named, "exp_samples": [{"labels": '{host="build-2"}', "value": 1}]}
    cases.append(case("the sick host", FAULTS["ConvoyWorkerSick"], firing=[]) | {"promql_expr_test": [host]})
    file = tmp_path / "alerts.yml"
    file.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": cases}))
    promtool("test", "rules", str(file))


def case(title: str, fault: Mapping[str, str], *, firing: list[str]) -> dict[str, object]:
    """A test for promtool: 45 minutes after a fault has begun, these alerts fire, and no other."""
    # promtool compares whole alerts; of these only their names and numbers matter.
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    samples = [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in firing]
    series = [{"series": name, "values": values} for name, values in {**HEALTHY, **fault}.items()]
    return {
        "name": title,
        "interval": "1m",
        "input_series": series,
        "promql_expr_test": [{"expr": query, "eval_time": "45m", "exp_samples": samples}],
    }
