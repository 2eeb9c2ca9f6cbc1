"""A fleet of the release before has open tickets on Gitea, and is upgraded as the guide describes."""

import time
from threading import Event

import pytest

from tests.soak.backlog.issues import (
    CALLER,
    COUPONS,
    FILES,
    QUESTION,
    RENAME,
    REPLY,
    SHOP,
    UNCLEAR,
    BacklogModel,
)
from tests.soak.backlog.project import FLEET_LOGIN, LABEL, Project, issue_number
from tests.soak.backlog.scenario import AGENT, INTAKE, LOOK_SECONDS, forge_access
from tests.soak.teams.release import Release
from tests.support.agents.agent_roles import KEYS, real_roles
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fleets import Member, ProcessFleet, forked, until
from tests.support.servers.gitea import gitea
from tests.support.waits import WAIT_SECONDS

pytestmark = [pytest.mark.agents, pytest.mark.gitea, pytest.mark.sandbox]

HOSTS = {
    "workers": f"host {AGENT} git merge runner --supervised",
    "folds": "host detector projector --supervised",
    "orchestrator": "orchestrator --supervised",
}
"""The processes, in the order in which the guide replaces them."""
TICKETS = f"tickets {SHOP} --budget 300 --max-targets 1 --interval 2"
BEFORE = {
    CALLER: "Pull request open",
    UNCLEAR: "Waiting for your answer",
    RENAME: "Working",
    COUPONS: "Queued",
}
"""The statuses at the upgrade. CALLER and RENAME fail together, so the new release has to repair old work."""


class HeldModel(BacklogModel):
    """Keeps the agent of RENAME in mid-turn."""

    def __init__(self):
        super().__init__()
        self.released = Event()

    def __call__(self, asked):
        said = super().__call__(asked)
        if self.requests[RENAME]:
            self.released.wait(WAIT_SECONDS)
        return said


class Upgrade:
    def __init__(self, fleet, model, maintainer, project):
        self._fleet = fleet
        self._model = model
        self._maintainer = maintainer
        self._project = project
        self._numbers = {}

    def open_tickets(self, old):
        for name, command in HOSTS.items():
            self._start(name, old, command)
        self._start(INTAKE, old, f"{TICKETS} --ci")
        for issue in BEFORE:
            filed = self._maintainer(
                "POST", f"{self._project.api}/issues", title=issue.title, body=issue.text
            )
            self._numbers[issue] = filed["number"]
            self._maintainer("POST", f"{self._path(issue)}/labels", labels=[LABEL])
            self._await_status(issue, BEFORE[issue])
        self._wait("the pull request is ready", self._project.list_awaiting_review)
        self._wait("an agent is in mid-turn", lambda: self._model.requests[RENAME])

    def replace_processes(self):
        """The old intake is a client, so it polls until the last step."""
        for name, command in HOSTS.items():
            old = self._fleet[name]
            assert old.terminate(self._model.released.set) == 0, old.log()
            assert "unknown_schema" not in old.log(), old.log()
            assert all(self._shows(*status) for status in BEFORE.items()), self._describe()
            self._start(name, forked(), command)
        self._fleet[INTAKE].terminate()
        self._start(INTAKE, forked(), f"{TICKETS} --merge")

    def answer_and_approve(self):
        def count_open():
            for pull in self._project.list_awaiting_review():
                self._project.approve(pull)
            return self._project.count_open_issues()

        self._maintainer("POST", f"{self._path(UNCLEAR)}/comments", body=f"/convoy {REPLY}")
        for left in reversed(range(len(BEFORE))):
            self._wait(f"{left} issues are left", lambda left=left: count_open() <= left)
        for issue in BEFORE:
            self._await_status(issue, "Merged")

    def check_forge(self):
        project = self._project
        main = project.check_commits()
        assert "def order_total(" in (main / "app/cart.py").read_text()
        assert "import order_total" in (main / "app/invoice.py").read_text()
        assert "NOK" in (main / "currency.txt").read_text()
        assert "coupons" in (main / "migrations/0002_coupons.sql").read_text()
        assert sorted(map(issue_number, project.pulls("all"))) == sorted(self._numbers.values())
        for issue, number in self._numbers.items():
            status, *notices = project.fleet_comments(number)
            assert "codeconvoy: Merged" in status, "the old release's comment is still the status"
            assert [QUESTION in notice for notice in notices] == ([True] if issue is UNCLEAR else []), notices

    def _start(self, name, program, command):
        fleet = self._fleet
        arguments = [*command.split(), "--metrics-port", "0"]
        fleet.members[name] = Member(
            name, program, arguments, fleet.environment, fleet.directory / f"{name}.log"
        )
        fleet.start(name)

    def _path(self, issue):
        return f"{self._project.api}/issues/{self._numbers[issue]}"

    def _shows(self, issue, status):
        return f"codeconvoy: {status}" in "".join(self._project.fleet_comments(self._numbers[issue]))

    def _await_status(self, issue, status):
        self._wait(f"{issue.title}: {status}", lambda: self._shows(issue, status))

    def _wait(self, what, is_so):
        def look():
            assert all(member.runs for member in self._fleet.members.values()), self._describe()
            time.sleep(LOOK_SECONDS)  # each look costs Gitea several requests
            self._project.ci.work()
            return is_so()

        until(look, lambda: f"{what}\n{self._describe()}")

    def _describe(self):
        comments = [
            text for number in self._numbers.values() for text in self._project.fleet_comments(number)
        ]
        return "\n".join((*comments, self._fleet.logs()))


def test_open_tickets_of_the_release_before_get_to_main(kafka, redis_url, prefix, tmp_path):
    model = HeldModel()
    with gitea(has_actions=True) as admin, ModelServer(model=model, key=KEY) as server:
        maintainer, account = map(admin.add_user, ("ann", FLEET_LOGIN))
        project = Project(maintainer, SHOP, tmp_path / SHOP, FILES)
        environment = {
            **KEYS,
            **forge_access(account, tmp_path),
            "CONVOY_GRACE_SECONDS": "120",  # the product's default, which lets a turn finish
            "no_proxy": "127.0.0.1",
        }
        roles = real_roles(server.url)
        with ProcessFleet(
            kafka, redis_url, prefix, tmp_path / "fleet", roles=roles, environment=environment
        ) as fleet:
            upgrade = Upgrade(fleet, model, maintainer, project)
            upgrade.open_tickets(Release(tmp_path / "release").program("old"))
            upgrade.replace_processes()
            upgrade.answer_and_approve()
            upgrade.check_forge()
            audit = fleet.audit()
            assert audit.clean, audit.as_json()
            assert audit.dead_letters == 0, audit.as_json()
