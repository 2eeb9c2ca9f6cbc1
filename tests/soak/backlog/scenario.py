"""Twelve issues go to their end on a real Gitea, with CI and Claude Code, while processes are killed.

A kill follows an event on the forge, not a timer, so a slow machine gets no more of them than a fast one.
In some merges, the git worker is killed as soon as Gitea has logged the request.
"""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import TextIO

from codeconvoy.schemas.group.record import JobGroup
from tests.soak.backlog import issues
from tests.soak.backlog.issues import ISSUES, LIBRARY, PAIRS, SHOP, BacklogModel
from tests.soak.backlog.people import People
from tests.soak.backlog.project import FLEET_LOGIN, LABEL, Project
from tests.soak.report import Report
from tests.support.agents.agent_roles import KEYS, real_roles
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fault_world import own_services
from tests.support.processes.fleets import Member, ProcessFleet, forked, unique_prefix, until
from tests.support.servers.gitea import Person, gitea

GROUP = "backlog"
OWNER = "tickets"
INTAKE = "intake"
AGENT = "claude-code"
SERVICES = ("orchestrator", "projector", "detector", "runner", "merge")
KILLED = (INTAKE, INTAKE, "git", AGENT, "orchestrator", "projector", "detector", "runner")
"""Each is killed once before any is killed again."""
STRUCK_MERGES = 2
"""Each such kill stops the queue until the dead worker's lease has expired."""
QUIET_POLLS = 20
LOOK_SECONDS = 2.0
STANDSTILL_SECONDS = 300.0
_MERGED = re.compile(r'"POST \S+/merge \S+" 200')


class BacklogSoak:
    """One run."""

    def __init__(
        self,
        fleet: ProcessFleet,
        people: People,
        model: BacklogModel,
        requests: TextIO,
        report: Report,
        say: Callable[[str], None],
    ) -> None:
        self._fleet = fleet
        self._people = people
        self._model = model
        self._requests = requests
        self._report = report
        self._say = say
        self._victims = _draw_victims(Random(f"kills {report.seed}"))
        merges = len([issue for issue in ISSUES if issue.end == "merged"])
        struck = Random(f"merges {report.seed}").sample(range(merges), STRUCK_MERGES)
        self._is_struck = (number in struck for number in range(merges))

    def run(self) -> None:
        began = time.monotonic()
        try:
            self._people.file_issues()
            self._work()
            self._check_quiet_polls()
            self._check_forge()
            self._check_log()
        except AssertionError as violation:
            self._report.add_violation(time.monotonic() - began, str(violation))
            self._say(self._fleet.logs())  # CI keeps no files
            self._say(self._fleet.convoy("status", GROUP, CONVOY_OWNER=OWNER).out)
        self._report.seconds = round(time.monotonic() - began, 1)

    def _work(self) -> None:
        progressed_at = time.monotonic()
        while (states := self._states()) != Counter(issue.end for issue in ISSUES):
            assert time.monotonic() - progressed_at < STANDSTILL_SECONDS, f"the tickets stay at {states}"
            for member in self._fleet.members.values():
                assert member.runs, f"{member.name} has ended by itself"
            events = list(self._people.act())
            for event in events:
                self._say(event)
            if self._await_merge() and next(self._is_struck, False):
                self._restart("git", "killed in a merge")
            if events:  # the fleet is in the middle of its reaction now
                self._restart(next(self._victims))
                progressed_at = time.monotonic()

    def _await_merge(self) -> bool:
        """Pause until the next look. Return True at once if Gitea has merged a further pull request."""
        deadline = time.monotonic() + LOOK_SECONDS
        while time.monotonic() < deadline:
            if _MERGED.search(self._requests.read()):
                return True
            time.sleep(0.01)
        return False

    def _restart(self, name: str, how: str = "killed") -> None:
        fault = f"{name} {how}"
        self._say(fault)
        self._report.last_fault = fault
        self._report.faults[fault] += 1
        began = time.monotonic()
        self._fleet[name].kill()
        self._fleet.start(name)
        self._report.recoveries.setdefault(fault, []).append(round(time.monotonic() - began, 2))

    def _states(self) -> Counter[str]:
        found = re.findall(
            r'(?m)^convoy_tickets\{.*state="(\w+)"\} (\d+)', self._fleet[INTAKE].read("metrics")
        )
        return +Counter({state: int(number) for state, number in found})

    def _await_polls(self, number: int) -> None:
        def polls() -> int:
            [found] = re.findall(r'outcome="complete"\} (\d+)', self._fleet[INTAKE].read("metrics"))
            return int(found)

        wanted = polls() + number
        until(lambda: polls() >= wanted, f"{number} complete polls", STANDSTILL_SECONDS)

    def _check_quiet_polls(self) -> None:
        def snapshot() -> tuple[object, ...]:
            jobs = self._fleet.ask(lambda fleet: fleet.jobs().summaries())
            comments = [self._people.comments(issue) for issue in ISSUES]
            return sorted(jobs), comments, self._model.requests.total(), self._states()

        self._await_polls(2)  # the last states reach their issues
        before = snapshot()
        self._restart(INTAKE)  # it forgets which issues it has read
        self._await_polls(QUIET_POLLS)
        after = snapshot()
        assert after == before, f"further polls have changed {before} to {after}"
        self._say(f"{QUIET_POLLS} further polls have started nothing")
        merged = self._states()["merged"]
        assert self._fleet[INTAKE].metric("convoy_tickets_merged_ratio") == merged / (merged + 1), "the share"

    def _check_forge(self) -> None:
        people = self._people
        pulls = Counter[str]()
        for project in people.projects.values():
            project.check_files()
            pulls.update(people.issue_of(project, pull).title for pull in project.pulls("all"))
        expected = Counter(issue.title for issue in ISSUES if issue.end in ("merged", "rejected"))
        assert pulls == expected, f"the issues have these pull requests: {pulls}"
        for issue in ISSUES:
            comments = people.comments(issue)
            assert len(comments) == issue.comments, f"{issue.title!r} has the comments {comments}"
            for text in issues.shown_texts(issue):
                assert text in "\n".join(comments), f"{issue.title!r} does not show {text!r}: {comments}"
        assert not self._model.has_read_late_edit, "an outsider's unapproved text has reached an agent"

    def _check_log(self) -> None:
        by_name = {
            target.issue.name: target.jobs for target in self._group().targets.values() if target.issue
        }
        jobs = {issue: by_name[f"{issue.repository}#{self._people.numbers[issue]}"] for issue in ISSUES}
        # One of each pair needs a repair, and an answer continues its ticket. A passed retest is no job.
        expected = {(issue,): 1 for issue in ISSUES if not any(issue in pair for pair in PAIRS)}
        for together, number in {**expected, **dict.fromkeys(PAIRS, 3), (issues.UNCLEAR,): 2}.items():
            found = [(job.job_id, job.status, job.reason) for issue in together for job in jobs[issue]]
            assert len(found) == number, f"{[issue.title for issue in together]} have the jobs {found}"
        self._report.jobs = sum(map(len, jobs.values()))
        self._report.changes = self._states()["merged"]
        audit = self._fleet.audit()
        self._report.audits += 1
        assert audit.clean, f"the audit has found {audit.kept}"
        assert not audit.dead_letters, f"there are {audit.dead_letters} dead letters"

    def _group(self) -> JobGroup:
        tickets = [str(number) for number in self._people.numbers.values()]
        group = self._fleet.ask(lambda fleet: fleet.jobs().group(OWNER, GROUP, tickets=tickets))
        assert group is not None, "the group is gone"
        return group


def _draw_victims(random: Random) -> Iterator[str]:
    while True:
        yield from random.sample(KILLED, len(KILLED))


def forge_access(account: Person, directory: Path) -> dict[str, str]:
    (directory / "credentials").write_text(f"{account.git_url(SHOP)}\n")
    (directory / "gitconfig").write_text(f"[credential]\nhelper = store --file {directory}/credentials\n")
    return {
        "GIT_CONFIG_GLOBAL": str(directory / "gitconfig"),
        "GITEA_INSTANCE_URL": account.url,
        "GITEA_TOKEN": account.new_token("write:repository", "write:issue", "read:user"),
    }


def start_fleet(fleet: ProcessFleet, forge: dict[str, str], agent: str, arguments: str) -> None:
    """Start the processes as the chart does: each has only its own secrets. `arguments` are the intake's."""
    fleet.launch(*SERVICES)
    fleet.launch("git", **forge)
    fleet.launch(agent, **KEYS)
    for member in fleet.members.values():
        member.wait_ready()
    command = (
        f"tickets {arguments} --label {LABEL} --name {GROUP} --owner {OWNER} --ci --merge --metrics-port 0"
    )
    log = fleet.directory / f"{INTAKE}.log"
    fleet.members[INTAKE] = Member(INTAKE, forked(), command.split(), fleet.environment | forge, log)
    fleet.start(INTAKE)


def run_backlog(seed: int, _minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of tickets, however long that takes. The arguments are those of `run`."""
    report = Report(seed)
    model = BacklogModel()
    say(f"tickets, seed {seed}, in {directory}")
    with (
        own_services(directory) as (kafka, redis),
        gitea(has_actions=True, request_log=directory / "gitea.log") as admin,
        (directory / "gitea.log").open() as requests,
        ModelServer(model=model, key=KEY) as server,
        ProcessFleet(
            kafka.bootstrap,
            redis.url,
            unique_prefix(),
            directory / "fleet",
            roles=real_roles(server.url),
            environment={"no_proxy": "127.0.0.1"},
        ) as fleet,
    ):
        maintainer, outsider, account = map(admin.add_user, ("ann", "eve", FLEET_LOGIN))
        projects = {
            name: Project(maintainer, name, directory / name, issues.FILES) for name in (SHOP, LIBRARY)
        }
        arguments = f"{SHOP} {LIBRARY} --budget 300 --max-prs 5 --interval 1"
        start_fleet(fleet, forge_access(account, directory), AGENT, arguments)
        say("the fleet is polling")
        people = People(maintainer, outsider, projects, model, seed)
        BacklogSoak(fleet, people, model, requests, report, say).run()
    return report
