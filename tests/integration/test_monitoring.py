"""A real Prometheus scrapes a real fleet: every panel has data, and each alert fires for its fault only."""

import asyncio
import json
import re
import signal
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Event, Thread
from typing import Any
from urllib.parse import urlsplit

import psutil
import pytest

from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.proposals import StoredResult
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.soak.proxy import forward
from tests.support.agents import tickets
from tests.support.dashboards import PANELS
from tests.support.models.llm_server import Asked, ModelServer, Step, status
from tests.support.models.llm_shapes import Said
from tests.support.processes.fleets import ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import repository
from tests.support.samples.workspaces import proposed, record
from tests.support.servers.ports import reserve_port
from tests.support.servers.prometheus import Prometheus, alerts, prometheus, promtool
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.prometheus

CONTENT = b"one = 1\n" + b"".join(b"line%d = %d\n" % (number, number) for number in range(20)) + b"last = 1\n"
EDIT = "SUMMARY: an edit\n{path}\n<<<<<<< SEARCH\n{old}\n=======\n{new}\n>>>>>>> REPLACE\n"
MERGED = "SUMMARY: both\n<<<<<<< REGION 1\none = 3\n>>>>>>> REGION 1\n"
ROLES = """
[roles.slow-editor]
kind = "edit"
provider = "openai"
model = "slow"
options = {{ base_url = "{url}/v1", api = "responses", price_in = 0, price_out = 0 }}
[roles.quick-editor]
kind = "edit"
provider = "openai"
model = "quick"
options = {{ base_url = "{url}/v1", api = "responses", price_in = 1, price_out = 2, \
max_output_tokens = 1000, breaker_seconds = 1 }}
[roles.merger]
provider = "openai"
model = "merging"
options = {{ base_url = "{url}/v1", api = "responses" }}
"""
TOLD = (40_000, 0, 100)
"""Tokens that the quick model reports for each reply."""
COST = (40_000 * 1 + 100 * 2) / 1e6
UNKNOWN = b"\xc3\x01" + bytes(8) + b"of a later version"
WINDOW_SECONDS = 5
COUNTED = ("ConvoyDeadLetters", "ConvoySubmissionsRefused")
"""The alerts whose faults last only a moment."""


@dataclass
class Models:
    """The models of all roles. Each edits one line of the file that it is shown."""

    server: ModelServer = field(default_factory=ModelServer)
    may_merge: Event = field(default_factory=Event)
    may_end: Event = field(default_factory=Event)
    fails: Event = field(default_factory=Event)
    has_moved: Callable[[], bool] = lambda: True

    def __call__(self, asked: Asked) -> Step:
        model = asked.body["model"]
        path = asked.path
        if model == "merging":
            assert self.may_merge.wait(WAIT_SECONDS)
            return MERGED
        if model == "quick" and self.fails.is_set():
            return status(500)
        if path in ("a.py", "b.py"):  # neither lands before both have read the file
            until(lambda: self._are_asked(asked), "both are asked")
        if model == "slow":
            until(self.has_moved, "the quick one's edit has landed")
            assert self.may_end.wait(WAIT_SECONDS)
        name = "one" if model == "slow" or path == "b.py" else "last"
        found = re.search(rf"^{name} = (\d+)$", asked.files[path], re.MULTILINE)
        assert found is not None, asked.prompt
        new = f"{name} = {int(found[1]) + len(model)}"
        return Said(EDIT.format(path=path, old=found[0], new=new), usage=TOLD)

    def _are_asked(self, asked: Asked) -> bool:
        return {"slow", "quick"} <= {one.body["model"] for one in self.server.requests(asked.path)}


@dataclass
class Network:
    """What is between a projector and its Redis."""

    delay: float = 0.0
    """Seconds that a packet takes."""


@dataclass(frozen=True)
class Watched:
    """A fleet that has done a job with a conflict, and its Prometheus."""

    fleet: ProcessFleet
    prometheus: Prometheus
    models: Models
    network: Network
    job: Any
    repo: Path
    began: float

    def submit(self, *roles: str, **fields: object) -> str:
        return self.fleet.submit({**job(self.repo, *roles), **fields})

    def succeeds(self, job_id: str) -> None:
        ended = self.fleet.ended(job_id)
        assert ended.status is JobStatus.SUCCEEDED, (ended.reason, self.fleet.logs())

    def expect(self, query: str, expected: Mapping[str, float]) -> None:
        """Wait for values. Each process is scraped at its own time, and a slow scrape leaves a gap."""
        values = partial(self.prometheus.values, query)
        until(lambda: values() == expected, lambda: f"{query} is {expected}, not {values()}")

    def value(self, query: str) -> float:
        """The only value of a query, once it has one."""
        return until(partial(self.prometheus.values, query), f"{query} has a value")[""]

    def raised(self, **windows: int) -> set[str]:
        """The alerts whose expressions have a result, with windows of seconds in place of minutes."""
        found = {
            name: re.sub(r"\[\d+m\]", f"[{windows.get(name, WINDOW_SECONDS)}s]", alert["expr"])
            for name, alert in alerts().items()
        }
        return {
            name
            for name, query in found.items()
            if self.prometheus.values(re.sub("> (900|3600)", "> 1", query))
        }


def job(repo: Path, *roles: str) -> dict[str, object]:
    return {
        "repository": str(repo),
        "goal": f"improve it ({uuid.uuid4()})",
        "files": ["a.py"],
        "strategies": ["rework"],
        "check": "true",
        "pipeline": {"generate": list(roles), "review": [], "test": []},
    }


@pytest.fixture(scope="module")
def watched(kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watched]:
    directory = tmp_path_factory.mktemp("monitoring")
    prefix = unique_prefix()
    repo = repository(directory / "repo", dict.fromkeys(("a.py", "b.py", "c.py", "d.py"), CONTENT))
    models = Models()
    network = Network()
    port = reserve_port()
    there = urlsplit(redis_server)
    assert there.port is not None
    slow_redis = forward(port, there.port, lambda: network.delay)
    Thread(target=asyncio.run, args=(slow_redis,), daemon=True).start()
    with models.server:
        roles = ROLES.format(url=models.server.url) + tickets.role(2)
        variables = {"OPENAI_API_KEY": "secret", "CONVOY_CEILING_FLEET_DAY_USD": "10000"}
        with ProcessFleet(
            kafka, redis_server, prefix, directory / "fleet", roles=roles, environment=variables
        ) as fleet:

            def has_moved() -> bool:
                return "convoy_moved_calls_total{" in fleet["slow-editor"].read("metrics")

            models.has_moved = has_moved
            models.server.model = models
            models.may_merge.set()
            models.may_end.set()
            fleet.share(
                "orchestrator", "detector", "git", "merge", "runner", "slow-editor", "merger", tickets.ROLE
            )
            # A second process of the folds that count: nothing may count twice.
            fleet.launch("orchestrator/1", "detector/1", "quick-editor")
            fleet.start("projector", CONVOY_REDIS=f"redis://127.0.0.1:{port}{there.path}")
            for member in fleet.members.values():
                member.wait_ready()
            targets = [member.address().removeprefix("http://") for member in fleet.members.values()]
            with prometheus(directory / "prometheus", targets) as running:
                began = time.time()
                done = fleet.run_job(job(repo, "slow-editor", "quick-editor"))
                assert done["status"] == "succeeded", done
                scraped = f"sum(up and timestamp(up) > {time.time()})"
                until(lambda: running.values(scraped) == {"": len(targets)}, "all are scraped after the job")
                until(lambda: running.values("sum(convoy_job_seconds_count)") == {"": 1}, "it is scraped")
                yield Watched(fleet, running, models, network, done, repo, began)
    erase_prefix(redis_server, prefix)


def test_what_is_served_follows_prometheus_conventions(watched: Watched) -> None:
    for member in watched.fleet.members.values():
        promtool("check", "metrics", given=member.read("metrics"))


def test_every_figure_counts_once_in_the_fleet(watched: Watched) -> None:
    tally = watched.job["tally"]
    assert tally["proposals"] == {"landed": 2, "sent_back": 1}
    assert tally["conflicts"] == 1
    watched.expect("sum by (outcome) (convoy_proposals_total) > 0", tally["proposals"])
    watched.expect("sum(convoy_conflicts_total)", {"": 1})
    watched.expect("sum by (strategy) (convoy_conflict_resolutions_total) > 0", {"rework": 1})
    watched.expect("sum(convoy_tasks_total{outcome='done', role='quick-editor'})", {"": 1})
    watched.expect("sum by (outcome) (convoy_checks_total) > 0", {"passed": 1})
    watched.expect("sum(convoy_jobs)", {"": 0})
    watched.expect("sum by (outcome) (convoy_submissions_total)", {"accepted": 1, "refused": 0})


def test_the_processes_report_their_build_and_their_servers(watched: Watched) -> None:
    printed = watched.fleet.convoy("--version").good().out.split()[1]
    watched.expect("group by (version) (convoy_build_info)", {printed: 1})
    watched.expect("min(convoy_broker_reachable)", {"": 1})
    assert 0 < watched.value("max(convoy_redis_memory_used_ratio)") < 1


@pytest.mark.parametrize("dashboard", PANELS)
def test_every_panel_has_data_after_a_job_with_a_conflict(watched: Watched, dashboard: str) -> None:
    def has_data(query: str) -> bool:
        query = query.replace("$__rate_interval", "10s").replace("$role", ".*").replace("$owner", ".*")
        found = watched.prometheus.ask(
            "query_range", query=query, start=watched.began, end=time.time(), step="1s"
        )["result"]
        return any(value != "NaN" for series in found for _, value in series["values"])

    def are_empty() -> list[str]:
        empty = {title: query for title, query in PANELS[dashboard].items() if not has_data(query)}
        # This fleet has no intake, so Prometheus only has to accept the queries of tickets.
        # Its job had no gate, so the quantiles of changes' waits are left to the test of the README's fleet.
        return [
            title for title, query in empty.items() if not re.search("_ticket|_wait_seconds_bucket", query)
        ]

    until(lambda: not are_empty(), lambda: f"data of {are_empty()}")


# Alerts -----------------------------------------------------------------------------------------


@contextmanager
def no_merge_ends(watched: Watched) -> Iterator[None]:
    """Two edits of one line, and a model that should merge them and does not answer."""
    watched.models.may_merge.clear()
    job_id = watched.submit(
        "slow-editor", "quick-editor", files=["b.py"], strategies=["semantic"], on_move="ignore"
    )
    yield
    watched.models.may_merge.set()
    watched.succeeds(job_id)


@contextmanager
def a_slow_check(watched: Watched) -> Iterator[None]:
    """A queued proposal whose check does not end until the test ends its sleep."""
    repo = repository(watched.repo.with_name("tickets"), tickets.FILES)
    tasks = [{"role": tickets.ROLE, "goal": tickets.goal("a")}]  # a second one would wait for a runner
    job_id = watched.submit(
        repository=str(repo), files=[], tasks=tasks, check=tickets.check(WAIT_SECONDS), preflight=False
    )

    def wake_checks(job: JobState) -> bool:
        for child in psutil.Process(watched.fleet["runner"].pid).children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                if child.cmdline() == ["sleep", str(WAIT_SECONDS)]:
                    child.terminate()
        return job.ended

    yield
    watched.fleet.wait_job(job_id, wake_checks, "the job ends")
    watched.succeeds(job_id)
    until(lambda: watched.prometheus.values("sum(convoy_gate_runs_total) > 0"), "the run is counted")


@contextmanager
def an_unknown_record(watched: Watched) -> Iterator[None]:
    """A record of a later version, until an operator skips it."""
    watched.fleet.ask(lambda parts: write(parts, [Outgoing(parts.topics.results, "x", UNKNOWN)]))
    problem = re.compile(r"(\S+)/(\d+) is stopped: offset (\d+)")
    yield
    found = until(lambda: problem.search(str(watched.fleet["projector"].health())), "the record is named")
    watched.fleet.convoy("dlq", "skip", *found.groups(), "--yes").good()


@contextmanager
def stopped(watched: Watched, process: str) -> Iterator[None]:
    """A process that does not run for a while."""
    watched.fleet[process].signal(signal.SIGSTOP)
    yield
    watched.fleet[process].signal(signal.SIGCONT)


@contextmanager
def no_worker(watched: Watched) -> Iterator[None]:
    """Tasks of a role whose only worker is stopped."""
    with stopped(watched, "quick-editor"):
        job_id = watched.submit("quick-editor", files=["d.py"])
        yield
    watched.succeeds(job_id)


@contextmanager
def a_slow_redis(watched: Watched) -> Iterator[None]:
    """More records than a projector can store, with a Redis that takes two seconds for each request."""
    value = Codec.create().encode(StoredResult(proposal=record(proposed())))
    watched.network.delay = 1.0
    watched.fleet.ask(lambda parts: write(parts, [Outgoing(parts.topics.results, "t", value)] * 40_000))
    yield
    watched.network.delay = 0.0


@contextmanager
def a_model_that_fails(watched: Watched) -> Iterator[None]:
    """Each request to a model's server fails."""
    watched.models.fails.set()
    job_id = watched.submit("quick-editor", files=["d.py"])
    yield
    watched.models.fails.clear()
    watched.succeeds(job_id)


@contextmanager
def garbage(watched: Watched) -> Iterator[None]:
    """A record that nobody can read."""
    watched.fleet.ask(lambda parts: write(parts, [Outgoing(parts.topics.results, "x", b"garbage")]))
    yield


@contextmanager
def a_small_budget(watched: Watched) -> Iterator[None]:
    """One agent has used up nearly all; the other one's model costs nothing, and has not answered yet."""
    watched.models.may_end.clear()
    job_id = watched.submit("quick-editor", "slow-editor", files=["c.py"], budget={"usd": COST / 0.95})
    yield
    watched.models.may_end.set()
    watched.succeeds(job_id)


@contextmanager
def bad_submissions(watched: Watched) -> Iterator[None]:
    """Records that are not jobs, and a job that is refused only when its repository is read."""
    missing = json.dumps(job(watched.repo.with_name("missing"), "quick-editor")).encode()
    values = [b"{", b"[]", b"{}", b"1", missing]
    query = "sum(convoy_submissions_total{outcome='refused'})"
    expected = watched.value(query) + len(values)
    watched.fleet.ask(
        lambda parts: write(parts, [Outgoing(parts.topics.submissions, "", value) for value in values])
    )
    yield
    watched.expect(query, {"": expected})


FAULTS: Mapping[str, Callable[[Watched], AbstractContextManager[None]]] = {
    "ConvoyNothingLands": no_merge_ends,
    "ConvoyCheckSlow": a_slow_check,
    "ConvoyPartitionStopped": an_unknown_record,
    "ConvoyComponentMissing": partial(stopped, process="projector"),
    "ConvoyRoleWithoutWorkers": no_worker,
    "ConvoyProjectionBehind": a_slow_redis,
    "ConvoyBreakerOpen": a_model_that_fails,
    "ConvoyDeadLetters": garbage,
    "ConvoyBudgetNearlyUsedUp": a_small_budget,
    "ConvoySubmissionsRefused": bad_submissions,
}


@pytest.mark.parametrize("alert", FAULTS)
def test_a_fault_raises_its_alert_and_no_other(watched: Watched, alert: str) -> None:
    until(lambda: not watched.raised(), lambda: f"a healthy fleet raises none: {watched.raised()}")
    began = time.monotonic()

    def raised() -> set[str]:
        if alert in COUNTED:  # its window has to reach back to before the fault, however late this look is
            return watched.raised(**{alert: WINDOW_SECONDS + int(time.monotonic() - began)})
        return watched.raised()

    with FAULTS[alert](watched):
        until(lambda: raised() == {alert}, lambda: f"only that one is raised: {raised()}")


def test_the_gate_of_a_single_goal_is_counted(watched: Watched) -> None:
    def count(name: str) -> float:
        return watched.value(f"sum(convoy_gate_{name}_total)")

    before = count("runs") + count("reused_passes")
    repo = repository(watched.repo.with_name("single"), tickets.FILES)
    tasks = [{"role": tickets.ROLE, "goal": tickets.goal("a")}]
    watched.succeeds(watched.submit(repository=str(repo), files=[], tasks=tasks, check=tickets.check(0)))
    # The gate reuses the pass after the agent's turn, unless a busy machine has made that check too slow.
    until(lambda: count("runs") + count("reused_passes") > before, "the gate's verdict is counted")
