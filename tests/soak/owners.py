"""The soak of a shared fleet: three owners, who have only kcat and JSON, spend until each ceiling is reached.

One submits in a loop, one submits a ticket when the last has ended, and one asks for more than a job may
spend. Workers and Redis are killed during model calls, and again at the ceilings. The model's server keeps
the bill, and also charges for replies that nobody receives.
"""

import math
import re
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from random import Random
from threading import Event

from codeconvoy.orchestrator.fleet.fleet import now_ms
from tests.soak.report import Report
from tests.soak.submitter import Submitter
from tests.support.models.llm_server import DROP, ModelServer, helpful
from tests.support.models.llm_shapes import Said
from tests.support.processes.fault_world import HUBS, own_services
from tests.support.processes.fleets import ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import repository, tree_of
from tests.support.waits import WAIT_SECONDS, wait_for_one_day

LOOP = "loop"
TICKETS = "tickets"
GREEDY = "greedy"
FILES = [f"file{number}.py" for number in range(6)]
LINE = "# improved"
WORKERS = ("editor", "editor/1")
JOB_USD = 3
OWNER_USD = 12
"""For each minute of the run."""
MOST_OPEN = 8
"""The open jobs at which the loop stops submitting, to spare the CPU."""
POLL_SECONDS = 0.5
ROLES = """
[roles.editor]
kind = "edit"
provider = "openai"
model = "gpt-test"
concurrency = 2
options = {{ base_url = "{url}/v1", max_output_tokens = 100, price_in = 1, price_out = 10000 }}
"""


class Vendor:
    """A model whose replies cost up to a dollar."""

    def __init__(self, seed):
        self._random = Random(f"vendor {seed}")
        self._charges = []
        self.answers = Event()
        """While this is clear, calls stay in flight until their workers are killed."""

    def __call__(self, asked):
        output = self._random.randint(70, 100)
        self._charges.append((re.search(r"ticket (\w+-\d+)", asked.prompt)[1], 0.0005 + output / 100))
        if not self.answers.is_set():
            self.answers.wait(WAIT_SECONDS)
            return DROP
        return Said(helpful(LINE)(asked), usage=(500, 0, output))

    def bill(self, group=str):
        """Return the dollars by the key of the job, or by a function of it."""
        bill = Counter()
        for key, usd in tuple(self._charges):
            bill[group(key)] += usd
        return bill


def owner_of(key):
    return key.partition("-")[0]


class Producers(Submitter):
    """The programs of the three owners."""

    def __init__(self, kafka, prefix, repo):
        super().__init__(kafka, prefix)
        self.repo = repo

    def submit(self, owner):
        key = f"{owner}-{len(self.keys)}"
        job = {
            "repository": str(self.repo),
            "workspace": key,
            "owner": owner,
            "goal": f"Do ticket {key}",
            "files": FILES[:1],
            "pipeline": {"generate": ["editor"], "review": [], "test": []},
            "max_rounds": 1,
        }
        if owner == GREEDY:
            job |= {"files": FILES, "budget": {"usd": 1_000}}
        self.send_job(key, job)

    def cancel(self, key):
        self._send(f"cancel {key}", {"command": "cancel", "job_id": self.job_ids[key], "by": owner_of(key)})


class SharedFleet:
    """One run."""

    def __init__(self, fleet, redis, vendor, producers, report, say, minutes):
        self._fleet = fleet
        self._redis = redis
        self._vendor = vendor
        self._producers = producers
        self._report = report
        self._say = say
        self._rounds = math.ceil(minutes)
        self._owner_usd = OWNER_USD * self._rounds
        self._fleet_usd = 1.75 * self._owner_usd

    def run(self):
        fleet = self._fleet
        producers = self._producers
        # Only the orchestrator is given the ceilings.
        self._start_orchestrator("orchestrator")
        fleet.launch_shared(*(name for name in HUBS if name != "orchestrator"))
        fleet.start(*WORKERS)
        producers.submit(GREEDY)
        for _ in range(self._rounds):
            self._strike_during_a_call()
        self._reach(LOOP, f"for owner '{LOOP}'")
        self._wait("the greedy job ends", lambda: not producers.open_keys(GREEDY))
        self._reach(TICKETS, "for the fleet")
        self._strike()
        self._wait(
            "a new worker finds a ceiling",
            lambda: any("daily ceiling" in fleet[name].log() for name in WORKERS),
        )
        self._check_bill()

        fleet["orchestrator"].terminate()
        self._fleet_usd *= 2
        self._start_orchestrator("orchestrator/1")
        self._wait("the waiting ticket ends under a higher ceiling", lambda: not producers.open_keys(TICKETS))
        self._wait("every key has its answer", lambda: len(producers.job_ids) == len(producers.keys))
        for key in producers.open_keys():
            producers.cancel(key)
        self._wait("every key has its end", lambda: not producers.open_keys())
        self._check_bill()
        self._check_ends()

    def _start_orchestrator(self, name):
        self._fleet.start(
            name,
            CONVOY_CEILING_JOB_USD=str(JOB_USD),
            CONVOY_CEILING_OWNER_DAY_USD=str(self._owner_usd),
            CONVOY_CEILING_FLEET_DAY_USD=str(self._fleet_usd),
        )

    def _wait(self, what, is_so, submitters=()):
        """Wait for a state, while these owners keep submitting."""
        producers = self._producers

        def look():
            time.sleep(POLL_SECONDS)
            producers.poll()
            self._check_ceilings()
            for owner in submitters:
                if len(producers.open_keys(owner)) < (MOST_OPEN if owner == LOOP else 1):
                    producers.submit(owner)
            return is_so()

        seconds = WAIT_SECONDS + 120 * self._rounds  # the holds of killed workers have to expire
        until(look, lambda: f"{what}; open: {producers.open_keys()}\n{self._fleet.logs()}", seconds)
        self._say(what)

    def _reach(self, owner, ceiling):
        """Have an owner submit until its oldest open job reports that it waits for this ceiling."""

        def is_waiting():
            job_id = self._producers.job_ids.get(self._producers.open_keys(owner)[0])
            job = job_id and self._fleet.job(job_id)
            return job and re.search(f"waiting until .* UTC.*{ceiling}", job.pause_reason(now_ms()))

        self._wait(f"{owner} waits at the ceiling {ceiling}", is_waiting, {LOOP, owner})

    def _strike_during_a_call(self):
        self._vendor.answers.clear()
        before = self._vendor.bill()
        self._wait("a call is in flight", lambda: self._vendor.bill() != before, (LOOP,))
        self._strike()

    def _strike(self):
        began = time.monotonic()
        for name in WORKERS:
            self._fleet[name].kill()
        self._redis.kill()
        self._vendor.answers.set()
        self._redis.start()
        self._fleet.start(*WORKERS)
        fault = "workers and Redis killed"
        self._report.last_fault = fault
        self._report.faults[fault] += 1
        self._report.recoveries.setdefault(fault, []).append(round(time.monotonic() - began, 2))
        self._say(fault)

    def _check_ceilings(self):
        by_job = self._vendor.bill()
        by_owner = self._vendor.bill(owner_of)
        assert max(by_job.values(), default=0) <= JOB_USD, f"a job is over its ceiling: {by_job}"
        assert max(by_owner.values(), default=0) <= self._owner_usd, (
            f"an owner is over the ceiling: {by_owner}"
        )
        assert by_owner.total() <= self._fleet_usd, f"the fleet is over its ceiling: {by_owner}"

    def _check_bill(self):
        self._check_ceilings()
        bill = self._vendor.bill(owner_of)
        owners = ", ".join(f"{owner} ${usd:.2f}" for owner, usd in bill.items())
        self._say(f"billed ${bill.total():.2f} of ${self._fleet_usd:g}: {owners}, of ${self._owner_usd} each")
        assert bill[LOOP] > 0.75 * self._owner_usd, "the loop was stopped far below its ceiling"

    def _check_ends(self):
        ends = self._producers.ends
        statuses = Counter((owner_of(key), end["status"]) for key, end in ends.items())
        expected = {
            (LOOP, "succeeded"),
            (LOOP, "cancelled"),
            (TICKETS, "succeeded"),
            (GREEDY, "budget_exhausted"),
        }
        assert statuses.keys() == expected, {key: end["reason"] for key, end in ends.items()}
        for key, end in ends.items():
            if end["status"] == "succeeded":
                content = tree_of(self._producers.repo, end["branch"])[FILES[0]][1].decode()
                assert content.count(LINE) == 1, f"the branch of {key} has {content!r}"
                self._report.changes += 1
        audit = self._fleet.audit()
        assert audit.clean, audit.as_json()
        self._report.audits = 1
        self._report.jobs = len(ends)


def run_owners(seed: int, minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of a shared fleet. The arguments are those of `run`."""
    report = Report(seed)
    say(f"owners, seed {seed}, {minutes:g} min, in {directory}")
    wait_for_one_day(60 * (minutes + 5), say)
    began = time.monotonic()
    vendor = Vendor(seed)
    repo = repository(directory / "repo", dict.fromkeys(FILES, b'"""A module."""\n'))
    with (
        own_services(directory) as (kafka, redis),
        ModelServer(model=vendor, key="a-made-up-key") as server,
        ProcessFleet(
            kafka.bootstrap,
            redis.url,
            unique_prefix(),
            directory / "fleet",
            roles=ROLES.format(url=server.url),
            environment={"OPENAI_API_KEY": server.key},
        ) as fleet,
    ):
        producers = Producers(kafka.bootstrap, fleet.prefix, repo)
        try:
            SharedFleet(fleet, redis, vendor, producers, report, say, minutes).run()
        except AssertionError as violation:
            report.add_violation(time.monotonic() - began, str(violation))
    report.seconds = round(time.monotonic() - began, 1)
    return report
