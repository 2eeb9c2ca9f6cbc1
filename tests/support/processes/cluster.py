"""A fleet as it runs on a cluster: its processes share Kafka, Redis and a git remote, and no directory.

The agents are Claude Code or Codex. Their model has each of them append numbered lines to a file of its own,
one line a request. So the model's records show repeated requests, and the branch shows lost steps.
The vendor's bill shows wrong books.
"""

import re
import shutil
import socket
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from codeconvoy.orchestrator.hosting.local.daemons import Daemon
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.coding.wording.messages import INTERRUPTED
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import DONE, perform, prompts_in, results
from tests.support.models.billing_model import BillingModel
from tests.support.models.llm_server import Asked, ModelServer
from tests.support.models.llm_shapes import Said
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fleets import CORE, Member, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import repository, tree_of
from tests.support.servers.ports import reserve_port
from tests.support.servers.redis_pair import RedisPair, redis_pair

SLOTS = 2
OUTPUT_TOKENS = 150
REPLY_SECONDS = 1.5
WAIT_SECONDS = 180.0
_ROLE = """
[roles.{role}]
model = "{model}"
concurrency = {slots}
options = {{ argv = ["{program}"], base_url = "{url}" }}
"""
_AGENTS = {"claude-code": ("claude", "claude-sonnet-4-5", ""), "codex": ("codex", "gpt-6.3-astra", "/v1")}
"""Program, model and path of the API, by role."""
_GOAL = re.compile(r"Count to (?P<steps>\d+) in (?P<name>\S+)\.txt")


@dataclass
class StepModel:
    """A model that records what it has answered."""

    is_finishing: bool = False
    """Every agent that has written a line is done."""
    answered: Counter[tuple[str, int]] = field(default_factory=Counter)
    """By task and step."""
    interruptions: dict[str, int] = field(default_factory=dict)
    """How often each task's conversation was continued after a handover."""
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def __call__(self, asked: Asked) -> Said:
        prompts = prompts_in(asked)
        step = results(asked)
        goal = _GOAL.search(prompts)
        if goal is None:
            return Said("A title")
        name = goal["name"]
        is_done = (self.is_finishing and step > 0) or step >= int(goal["steps"])
        said = perform(asked, "" if is_done else f"RUN echo {step} >> {name}.txt\n" * (step + 1))
        if said.call is not None or said.text == DONE:
            with self._lock:
                self.answered[name, step] += 1
                self.interruptions[name] = prompts.count(INTERRUPTED)
        return said

    def steps(self) -> Counter[str]:
        """Return the number of steps that each task has got a reply to."""
        with self._lock:
            return Counter(name for name, _ in self.answered)


def _step_of(asked: Asked) -> tuple[str, int]:
    goal = _GOAL.search(prompts_in(asked))
    return goal["name"] if goal else "", results(asked)


@dataclass
class Cluster:
    """The fleet, with the services around it."""

    fleet: ProcessFleet
    role: str
    redis: RedisPair
    model: StepModel
    vendor: BillingModel
    remote: str
    homes: Path
    """Holds a directory for each process, and the remote's repository."""
    jobs: dict[str, Mapping[str, int]] = field(default_factory=dict)
    """The steps of each task, by job."""

    def launch(self, name: str, **environment: str) -> Member:
        """Start a process with new, empty directories."""
        home = self.homes / name.replace("/", "")
        shutil.rmtree(home, ignore_errors=True)
        home.mkdir()
        places = {"TMPDIR": str(home), "CONVOY_CACHE": f"{home}/cache", "CONVOY_DATA": f"{home}/data"}
        self.fleet.launch(name, **places, **environment)
        return self.fleet[name]

    def add_worker(self, number: int, grace_seconds: float) -> Member:
        """Start a worker of the agents' role, and wait until it has its share of the partitions."""
        worker = self.launch(f"{self.role}/{number}", CONVOY_GRACE_SECONDS=str(grace_seconds))
        until(lambda: self.fleet.shares(self.role).get(worker.name), self.fleet.logs, WAIT_SECONDS)
        return worker

    def submit(self, steps: Mapping[str, int]) -> str:
        """Submit a job with a task of each name, which has at most so many steps."""
        goals = (f"Count to {count} in {name}.txt" for name, count in steps.items())
        job = {
            "repository": self.remote,
            "workspace": "cluster",
            "tasks": [{"role": self.role, "goal": goal} for goal in goals],
            "pipeline": {"generate": [], "review": [], "test": []},
        }
        job_id = self.fleet.submit(job)
        self.jobs[job_id] = steps
        return job_id

    def find_faults(self) -> list[str]:
        """Let all jobs end. Return what was lost, repeated or disturbed."""
        self.model.is_finishing = True
        faults = []
        booked_usd = 0.0
        for job_id, steps in self.jobs.items():
            job = self.fleet.ended(job_id)
            booked_usd += job.ledger.total.usd
            if job.status is not JobStatus.SUCCEEDED or job.published is None:
                faults.append(f"job {job_id} has ended as {job.status}: {job.reason}")
                continue
            if job.tally.reworks:
                faults.append(f"job {job_id} has needed {job.tally.reworks} more rounds")
            tree = tree_of(self.homes / "project.git", job.published.branch)
            for name in steps:
                count = self.model.steps()[name] - 1  # the last reply has no step
                lines = tree.get(f"{name}.txt", (0, b""))[1].decode().split()
                if lines != [str(step) for step in range(count)]:
                    faults.append(f"{name} has written {lines} in {count} steps")
        faults += self.vendor.find_faults(booked_usd)
        broken = Counter(map(_step_of, self.vendor.broken))
        repeated = (at for at, times in self.model.answered.items() if times > 1 + broken[at])
        faults += [f"the request for step {step} of {name} was sent again" for name, step in repeated]
        for log in self.fleet.directory.glob("*.log"):
            faults += [
                f"{log.name}: {line}"
                for line in re.findall(r".*(?:restarting .*Redis|read only replica).*", log.read_text())
            ]
        audit = self.fleet.audit()
        faults += [f"audit: {one.check}: {one.where}: {one.what}" for one in audit.kept]
        return faults + [f"audit: {audit.dead_letters} dead letters"] * bool(audit.dead_letters)


@contextmanager
def git_remote(directory: Path) -> Iterator[str]:
    """Serve a repository that takes pushes, and yield its URL."""
    repository(directory / "project", {"README.md": b"A project.\n"}, bare=True)
    port = reserve_port()
    options = ("--listen=127.0.0.1", f"--port={port}", "--export-all", "--enable=receive-pack")
    argv = ["git", "daemon", "--reuseaddr", *options, f"--base-path={directory}"]
    daemon = Daemon("git", argv, directory / "git.log")

    def listens() -> bool:
        with closing(socket.socket()) as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    daemon.start(listens)
    try:
        yield f"git://127.0.0.1:{port}/project.git"
    finally:
        daemon.kill()


@contextmanager
def cluster(kafka: str, directory: Path, role: str, **vendor_faults: float) -> Iterator[Cluster]:
    """Start all but the workers of the agents' role. Logs go to `directory`.

    `vendor_faults` are fields of `BillingModel`.
    """
    with ExitStack() as stack:
        # The paths of Unix sockets in there must be short.
        homes = Path(stack.enter_context(TemporaryDirectory(prefix="convoy-", ignore_cleanup_errors=True)))
        redis = stack.enter_context(redis_pair(directory))
        remote = stack.enter_context(git_remote(homes))
        model = StepModel()
        vendor = BillingModel(model, OUTPUT_TOKENS, OUTPUT_TOKENS / REPLY_SECONDS, **vendor_faults)
        server = stack.enter_context(ModelServer(model=vendor, key=KEY))
        program, name, path = _AGENTS[role]
        roles = _ROLE.format(
            role=role, model=name, slots=SLOTS, program=installed_agents() / program, url=server.url + path
        )
        keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
        fleet = ProcessFleet(
            kafka, redis.url, unique_prefix(), directory / "fleet", roles=roles, environment=keys
        )
        started = Cluster(stack.enter_context(fleet), role, redis, model, vendor, remote, homes)
        for member in [started.launch(name) for name in CORE]:
            member.wait_ready()
        yield started
