"""Runs tickets on two hosts, which share only Kafka, Redis and a git server, through one fault after another.

Each fault begins while agents wait for the last reply of their turns, and more tickets arrive during it.
A host is repaired only when its alert fires and all tickets have ended, and the git server when a job shows
that it waits. A violation does not end the run.
"""

import logging
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from random import Random

from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.hosting.local.daemons import Daemon
from codeconvoy.schemas.events import ConflictResolved
from tests.soak.disk import mount_privately
from tests.soak.hosts.agent import FILE
from tests.soak.hosts.host import AGENT, ROLES, Host
from tests.soak.hosts.tickets import FILES, LINES, Tickets, Vendor
from tests.soak.network import Network
from tests.soak.report import Report
from tests.soak.schedule import Cut
from tests.support.models.llm_server import ModelServer
from tests.support.processes.fault_world import own_services
from tests.support.processes.fleets import FOLDS, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import git, repository
from tests.support.servers.ports import reserve_port
from tests.support.servers.prometheus import RULES, prometheus
from tests.support.waits import WAIT_SECONDS

FULL_DISK = "full disk"
POLL_SECONDS = 0.5
SILENT_SECONDS = 120
"""A job reports a silent git server after a request has timed out on each host."""
MOST_PAIRS = 15
"""Kafka decides which host gets a task, so tickets are submitted until the chosen one has had one."""
ROLES_FILE = """
[roles.agent]
kind = "edit"
provider = "agent"
model = "gpt-test"
concurrency = 4
options = {{ preset = "aider", argv = ["{agent}", "-"], base_url = "{url}/v1", price_in = 1, price_out = 1 }}
"""


class SickHosts:
    """One run."""

    def __init__(self, fleet, hosts, network, monitor, vendor, tickets, report, say):
        self._fleet = fleet
        self._hosts = hosts
        self._network = network
        self._monitor = monitor
        self._vendor = vendor
        self._tickets = tickets
        self._report = report
        self._say = say
        self._began = time.monotonic()
        self._explained = set()
        """The host and the role of each alert that is expected, or was already reported."""

    def faults(self):
        one, other = Random(self._report.seed).sample(self._hosts, 2)
        # An alert lasts for five minutes, so the fault of all roles comes after those of one role.
        return {
            "broken agent": partial(self._sicken, one, one.broken_agent, ["agent"]),
            "missing tool": partial(self._sicken, other, other.missing_tool, ["runner"]),
            "broken tickets": self._submit_broken_tickets,
            FULL_DISK: partial(self._sicken, one, one.full_disk, ROLES),
            "emptied cache": partial(self._sicken, other, other.emptied_cache, []),
            "git server stops": partial(self._cut_git, Cut.REFUSE),
            "git server hangs": partial(self._cut_git, Cut.HANG),
        }

    def run(self):
        report = self._report
        with self._noting_violation():
            self._wait("both hosts work in each role", self._are_all_well)
            for name, strike in self.faults().items():
                if name not in report.left_out:
                    self._go_through(name, strike)
            audit = self._fleet.audit()
            report.audits = 1
            assert audit.clean, audit.as_json()
            assert audit.dead_letters == 0, audit.as_json()
            edits = [edit for key in self._tickets.ends for edit in self._fleet.edits(key, FILE)]
            report.conflicts = len([edit for edit in edits if isinstance(edit.payload, ConflictResolved)])
            assert report.conflicts, "nothing was merged"
        report.jobs = len(self._tickets.ends)

    def _go_through(self, name, strike):
        report = self._report
        tickets = self._tickets
        report.last_fault = name
        report.faults[name] += 1
        with self._noting_violation():
            strike()
            repaired = time.monotonic()
            self._wait_for_ends()
            self._wait("both hosts work in each role", self._are_all_well)
            report.recoveries[name] = [round(time.monotonic() - repaired, 2)]
        ended = [key for key in tickets.keys if key in tickets.ends]
        tickets.keys.clear()  # a ticket that hangs must not hold up the next fault
        report.changes += sum(len(tickets.goals[key]) for key in ended)
        with self._noting_violation():
            for fault in tickets.find_faults(ended, self._vendor, self._fleet.directory / f"clone {name}"):
                self._add_violation(fault)
        if wrong := self._alerts() - self._explained:
            self._explained |= wrong
            self._add_violation(f"an alert names workers that are well: {sorted(wrong)}")

    def _sicken(self, host, fault, roles):
        workers = {(host.name, role) for role in roles}
        self._explained |= workers

        def is_named():
            return workers <= self._alerts() & self._workers("convoy_worker_sick == 1")

        def has_left():
            return host.process.health()[0] == 503 and all(self._members(role) == 1 for role in roles)

        self._hold_turns_on([host])
        with fault():
            self._vendor.answers.set()
            for _ in range(MOST_PAIRS):
                self._submit_pair()
                self._wait_for_ends()
                if is_named():
                    break
            if roles:
                self._wait(f"an alert names {host.name} for {', '.join(roles)}", is_named)
                self._wait(f"{host.name} is not ready, and has left", has_left)

    def _cut_git(self, how):
        tickets = self._tickets

        def is_waiting():
            job_ids = [tickets.job_ids[key] for key in accepted if key not in tickets.ends]
            assert job_ids, "no ticket has waited for the git server"
            return any("git" in self._fleet.job(job_id).pause_reason(now_ms()) for job_id in job_ids)

        self._hold_turns_on(self._hosts)
        accepted = tickets.open_keys()
        self._wait("each ticket has its answer", lambda: tickets.job_ids.keys() >= set(accepted))
        with self._network.failing(how):
            self._vendor.answers.set()
            self._submit_pair()
            self._wait("a job shows that it waits for git", is_waiting, WAIT_SECONDS + SILENT_SECONDS)

    def _submit_broken_tickets(self):
        """They fail in the same ways as sound tickets on a sick host, but everywhere."""
        tickets = self._tickets
        submitted = now_ms()
        causes = {
            tickets.submit("broken check", [0], check="no-such-tool"): "no-such-tool",
            tickets.submit("broken goal", [len(LINES)]): "has no line",
        }
        try:
            self._wait_for_ends()
        finally:
            tickets.keys.clear()
        for key, cause in causes.items():
            end = tickets.ends[key]
            self._say(f"{key}: {end['status']} after {(end['timestamp'] - submitted) / 1000:.0f} s")
            if end["status"] != "failed" or cause not in end["reason"]:
                self._add_violation(f"{key} has not failed with {cause!r}: {end}")

    def _hold_turns_on(self, hosts):
        """Return when all open goals wait for their last reply, and one of them does so on these hosts."""
        vendor = self._vendor
        names = {host.name for host in hosts}
        for _ in range(MOST_PAIRS):
            vendor.answers.clear()
            goals = self._submit_pair()
            self._wait("agents have made their edits", partial(self._have_edited, goals))
            if any(names.intersection(vendor.hosts_of(goal)) for goal in goals):
                return
            vendor.answers.set()
            self._wait_for_ends()
        raise AssertionError(f"no agent works on {sorted(names)}")

    def _have_edited(self, goals):
        assert self._tickets.open_keys(), "the tickets have ended before their turns"
        return all(map(self._vendor.hosts_of, goals))

    def _submit_pair(self):
        return self._tickets.submit_pair(self._report.last_fault)

    def _alerts(self):
        return self._workers('ALERTS{alertname="ConvoyWorkerSick", alertstate="firing"}')

    def _workers(self, query):
        series = self._monitor.ask("query", query=query)["result"]
        return {(one["metric"]["host"], one["metric"]["role"]) for one in series}

    def _members(self, role):
        return len([share for share in self._fleet.shares(role).values() if share])

    def _are_all_well(self):
        return (
            all(host.process.health()[0] == 200 for host in self._hosts)
            and not self._workers("convoy_worker_sick == 1")
            and all(self._members(role) == len(self._hosts) for role in ROLES)
        )

    def _wait_for_ends(self):
        if self._tickets.open_keys():
            self._wait("all tickets have ended", lambda: not self._tickets.open_keys())

    def _wait(self, what, is_so, seconds=WAIT_SECONDS):
        def look():
            for host in self._hosts:
                assert host.process.runs, f"{host.name} has ended"
            if is_so():
                return True
            time.sleep(POLL_SECONDS)
            if self._tickets.open_keys():
                self._tickets.poll()
            return False

        def describe():
            health = {host.name: host.process.health() for host in self._hosts}
            return f"{what}; open: {self._tickets.open_keys()}; {health}\n{self._fleet.logs()}"

        until(look, describe, seconds)
        self._say(f"{self._report.last_fault or 'start'}: {what}")

    @contextmanager
    def _noting_violation(self):
        try:
            yield
        except AssertionError as violation:
            self._add_violation(str(violation))
        finally:
            self._vendor.answers.set()

    def _add_violation(self, what):
        self._report.add_violation(time.monotonic() - self._began, what)
        self._say(f"violation: {what}")


@contextmanager
def git_server(directory):
    """Serve the repository `shop.git`, and yield the network that leads to it."""
    served = repository(directory / "git" / "shop", FILES, bare=True).parent
    port = reserve_port()
    program = f"{git(directory, '--exec-path')}/git-daemon"
    options = ("--listen=127.0.0.1", f"--port={port}", "--reuseaddr", "--export-all", "--enable=receive-pack")
    daemon = Daemon("git server", [program, *options, f"--base-path={served}"], directory / "git.log")
    probe = ["git", "ls-remote", f"git://127.0.0.1:{port}/shop.git"]
    daemon.start(lambda: subprocess.run(probe, capture_output=True, timeout=WAIT_SECONDS).returncode == 0)
    try:
        with closing(Network("git", directory)) as network:
            network.connect(port)
            yield network
    finally:
        daemon.kill()


def run_hosts(seed: int, minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of sick hosts. The arguments are those of `run`, but `minutes` has no effect."""
    logging.basicConfig(filename=directory / "soak.log", format="%(asctime)s %(name)s: %(message)s")
    report = Report(seed)
    if reason := mount_privately():
        report.left_out[FULL_DISK] = reason
    say(f"hosts, seed {seed}, in {directory}")
    began = time.monotonic()
    vendor = Vendor()
    with ExitStack() as stack:
        enter = stack.enter_context
        network = enter(git_server(directory))
        kafka, redis = enter(own_services(directory))
        server = enter(ModelServer(model=vendor, key="a-made-up-key"))
        fleet = ProcessFleet(
            kafka.bootstrap,
            redis.url,
            unique_prefix(),
            directory / "fleet",
            roles=ROLES_FILE.format(agent=AGENT, url=server.url),
            environment={"OPENAI_API_KEY": server.key},
        )
        stack.callback(fleet.kill)
        fleet.share(*FOLDS)
        hosts = [enter(closing(Host(fleet, number, has_disk=not reason))) for number in (1, 2)]
        for host in hosts:
            host.process.wait_ready()
        targets = [host.process.address().removeprefix("http://") for host in hosts]
        monitor = enter(prometheus(directory / "prometheus", targets, seconds=3, rules=[RULES]))
        tickets = Tickets(kafka.bootstrap, fleet.prefix, f"git://127.0.0.1:{network.port}/shop.git")
        SickHosts(fleet, hosts, network, monitor, vendor, tickets, report, say).run()
    report.seconds = round(time.monotonic() - began, 1)
    return report
