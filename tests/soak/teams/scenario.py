"""Takes the fleet of two teams from the release before to this one, gives it pools, and prunes it.

The hosts share only Kafka, Redis and a Gitea. Each is replaced during a burst of tickets, while its agents
are in mid-turn. An odd seed takes the manual's order, and an even one the opposite, as Helm may.
"""

import logging
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from threading import Event

from codeconvoy.orchestrator.fleet.fleet_version import own_version
from codeconvoy.workers.runtime.engine.fold_consumer import FoldLimits
from tests.soak.backlog.project import FLEET_LOGIN
from tests.soak.backlog.scenario import forge_access
from tests.soak.hosts.host import AGENT, ROLES, Host
from tests.soak.hosts.scenario import ROLES_FILE
from tests.soak.hosts.tickets import Vendor
from tests.soak.report import Report
from tests.soak.teams.release import VERSION, Release
from tests.soak.teams.team import Team
from tests.support.models.llm_server import ModelServer
from tests.support.processes.fault_world import own_services
from tests.support.processes.fleets import ProcessFleet, unique_prefix, until
from tests.support.processes.raw_data import raw_values
from tests.support.servers.gitea import gitea
from tests.support.waits import WAIT_SECONDS

POLL_SECONDS = 1.0
SECRET = "correct-horse-battery-staple"
"""It has no form that redaction knows."""
BURST = 2
"""The tickets of each team before the upgrade. Their goals outnumber the agents' slots."""
LIMITS = {"CONVOY_MAX_OPEN_JOBS": "2", "CONVOY_MAX_QUEUED_JOBS": "10"}
LOOKED_AFTER = {"ci": True}


class BillingVendor(Vendor):
    """Bills each call, and holds back the last replies host by host."""

    def __init__(self):
        super().__init__()
        self.bill = Counter()
        self.held = defaultdict(Event)
        """The agents of these hosts wait for their event."""

    def __call__(self, asked):
        step, goal, host, _ = asked.prompt.split()
        self.bill[step, goal] += 1
        reply = super().__call__(asked)
        if step == "finish" and host in self.held:
            self.held[host].wait(WAIT_SECONDS)
        return reply

    def release(self, host):
        self.held[host].set()


class Journey:
    """One run. Each step builds on the last, so the first violation ends it."""

    def __init__(self, fleet, release, teams, vendor, report, say):
        self._fleet = fleet
        self._release = release
        self._teams = teams
        self._vendor = vendor
        self._report = report
        self._say = say
        self._hosts = []
        self._workers = []
        self._open_pull = ""

    def run(self):
        report = self._report
        steps = {
            "old release": self._use_old_release,
            "upgrade": self._upgrade,
            "pools": self._add_pools,
            "pruning": self._prune,
        }
        began = time.monotonic()
        try:
            for name, step in steps.items():
                report.last_fault = name
                step_began = time.monotonic()
                step()
                self._check_work()
                report.faults[name] += 1
                report.recoveries[name] = [round(time.monotonic() - step_began, 2)]
        except AssertionError as violation:
            report.add_violation(time.monotonic() - began, str(violation))
        finally:
            for host in self._hosts:
                self._vendor.release(host.name)
                host.close()
        report.seconds = round(time.monotonic() - began, 1)
        report.jobs = sum(len(team.tickets.keys) for team in self._teams)
        report.changes = len(self._vendor.turns)

    def _use_old_release(self):
        """Leave a secret in a closed pull request, and another pull request open."""
        fleet = self._fleet
        team = self._teams[0]
        tools = [team.tool for team in self._teams]
        old = self._release.program
        self._workers = [self._add_host(ROLES, tools, old) for _ in range(2)]
        for fold in ("detector", "projector", "orchestrator"):
            self._add_host([fold], [], old)
        self._wait_until_healthy()
        self._wait("both hosts have joined", lambda: all(len(fleet.shares(role)) == 2 for role in ROLES))
        refused = fleet.convoy("jobs")
        assert refused.status == 2, refused
        assert f"Install the fleet's version, {VERSION}" in " ".join(refused.err.split()), refused

        script = f"echo {SECRET} > login.txt"
        leak = team.submit(
            "leak", [9], goal=f"Log in with {SECRET}", script=script, pull_request=LOOKED_AFTER
        )
        self._wait_for_ends()
        assert SECRET in team.read_branch(leak, "login.txt")
        team.close_pull(leak)
        self._wait("the leak's pull request is closed", lambda: team.tickets.pulls.get(leak) == "closed")
        team.tickets.keys.remove(leak)
        # A fold that starts repeats its recent outputs, which would put the secret behind work that stays.
        settled_at = time.monotonic() + FoldLimits().resend_seconds

        self._open_pull = team.submit("pull", [9], pull_request=LOOKED_AFTER)
        self._wait_for_ends()
        team.pass_ci(self._open_pull)
        self._wait("the leak is too old to be repeated", lambda: time.monotonic() > settled_at)

    def _upgrade(self):
        vendor = self._vendor
        is_in_order = self._report.seed % 2 == 1
        self._hold_turns()
        for host in self._hosts if is_in_order else reversed(self._hosts):
            self._submit("burst", [9])
            old = host.process
            assert old.terminate(lambda host=host: vendor.release(host.name)) == 0, old.log()
            if is_in_order:
                assert "unknown_schema" not in old.log(), f"{host.name} has met a new record:\n{old.log()}"
            host.start(host.roles)
            host.process.wait_ready()
            self._say(f"upgrade: {host.name} runs {', '.join(host.roles)} in the new version")
        self._wait_for_ends()
        self._wait_until_healthy()
        stale = self._release.convoy(self._fleet, "jobs")
        assert stale.status != 0, stale
        assert f"Install the fleet's version, {own_version().version}" in " ".join(stale.err.split()), stale
        self._audit()

    def _hold_turns(self):
        """Send a burst, and return when each host has an agent that waits for its last reply."""
        vendor = self._vendor
        names = {host.name for host in self._workers}
        earlier = len(vendor.turns)
        vendor.held.update({name: Event() for name in names})
        for _ in range(BURST):
            self._submit("burst", [2, 10, 17])
        self._wait("each host is in mid-turn", lambda: names <= {host for _, host in vendor.turns[earlier:]})

    def _add_pools(self):
        """Give each team a host with only its tool. Then send more tickets than an owner may have open."""
        pooled = {
            team: self._add_host([f"agent.{team.name}", f"runner.{team.name}"], [team.tool])
            for team in self._teams
        }
        self._submit("unpooled", [9])
        [orchestrator] = [host for host in self._hosts if "orchestrator" in host.roles]
        pools = ",".join(f"{team.name}={team.url}" for team in self._teams)
        self._restart(orchestrator, ["orchestrator"], CONVOY_POOLS=pools, **LIMITS)
        self._wait_for_ends()
        for host in self._workers:
            self._restart(host, ["git", "merge"])
        earlier = len(self._vendor.turns)
        for lines in ([2, 17], [9], [9], [9]):
            self._submit("pooled", lines)
        self._wait_for_ends()
        for team, host in pooled.items():
            used = {name for goal, name in self._vendor.turns[earlier:] if goal.startswith(team.name)}
            assert used == {host.name}, f"the agents of {team.name} ran on {used}"
        self._wait_until_healthy()

    def _prune(self):
        fleet = self._fleet
        team = self._teams[0]
        assert team.tickets.topics_with(SECRET), "kcat does not find the secret before pruning"
        pruned = fleet.convoy("prune", "--older-than", "0s", "--yes", "-o", "json").good().json()
        self._say(f"pruning: removed {pruned['workspaces']}")
        topics = team.tickets.topics_with(SECRET)
        stored = raw_values(fleet.environment["CONVOY_REDIS"], fleet.prefix)
        keys = {key for key, value in stored if SECRET.encode() in value}
        fleet.convoy("rebuild").good()
        goal = team.request_line(self._open_pull, 4)
        self._wait("the open pull request has its fix", lambda: goal in team.read_branch(self._open_pull))
        self._audit()
        assert not topics, f"the secret is still in {topics}: {pruned['held_back']}"
        assert not keys, f"the secret is still in Redis: {keys}"

    def _add_host(self, roles, tools, release=None):
        number = len(self._hosts) + 1
        self._hosts.append(Host(self._fleet, number, roles=roles, tools=tools, release=release))
        return self._hosts[-1]

    def _restart(self, host, roles, **settings):
        assert host.process.terminate() == 0, host.process.log()
        host.start(roles, **settings)
        host.process.wait_ready()

    def _submit(self, kind, lines):
        for team in self._teams:
            team.submit(kind, lines)

    def _check_work(self):
        for team in self._teams:
            clone = self._fleet.directory / f"{team.name} after {self._report.last_fault}"
            faults = list(team.tickets.find_faults(team.tickets.keys, self._vendor, clone))
            assert not faults, faults
        twice = [call for call, count in self._vendor.bill.items() if count > 1]
        assert not twice, f"the bill has these calls twice: {twice}"

    def _audit(self):
        audit = self._fleet.audit()
        self._report.audits += 1
        assert audit.clean, audit.as_json()
        assert audit.dead_letters == 0, audit.as_json()

    def _open_keys(self):
        return [key for team in self._teams for key in team.tickets.open_keys()]

    def _wait_for_ends(self):
        self._wait("all tickets have ended", lambda: not self._open_keys())
        ends = [team.tickets.ends[key] for team in self._teams for key in team.tickets.keys]
        failed = [end for end in ends if end["status"] != "succeeded"]
        assert not failed, failed

    def _wait_until_healthy(self):
        for host in self._hosts:
            host.process.wait_ready()

    def _wait(self, what, is_so):
        def look():
            for host in self._hosts:
                assert host.process.runs, f"{host.name} has ended:\n{host.process.log()}"
            time.sleep(POLL_SECONDS)
            for team in self._teams:
                team.tickets.poll()
            return is_so()

        until(look, lambda: f"{what}; open: {self._open_keys()}\n{self._fleet.logs()}")
        self._say(f"{self._report.last_fault}: {what}")


def run_teams(seed: int, _minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of two teams, however long that takes. The arguments are those of `run`."""
    logging.basicConfig(filename=directory / "soak.log", format="%(asctime)s %(name)s: %(message)s")
    say(f"teams, seed {seed}, in {directory}")
    report = Report(seed)
    vendor = BillingVendor()
    release = Release(directory / "release")
    with ExitStack() as stack:
        kafka, redis = stack.enter_context(own_services(directory))
        admin = stack.enter_context(gitea())
        server = stack.enter_context(ModelServer(model=vendor, key="a-made-up-key"))
        maintainer, account = map(admin.add_user, ("ann", FLEET_LOGIN))
        fleet = ProcessFleet(
            kafka.bootstrap,
            redis.url,
            unique_prefix(),
            directory / "fleet",
            roles=ROLES_FILE.format(agent=AGENT, url=server.url),
            environment={
                "OPENAI_API_KEY": server.key,
                "CONVOY_GRACE_SECONDS": "60",  # the guide asks for the length of a turn
                "no_proxy": "127.0.0.1",
                **forge_access(account, directory),
            },
        )
        stack.callback(fleet.kill)
        teams = [Team(name, maintainer, kafka.bootstrap, fleet) for name in ("api", "web")]
        Journey(fleet, release, teams, vendor, report, say).run()
    return report
