"""A real Prometheus with the shipped rules watches a backlog on Gitea, which stops in each of its ways."""

from contextlib import contextmanager

import httpx2
import pytest
import yaml

from tests.bench.tickets import features
from tests.soak.backlog.issues import FILES, SHOP
from tests.soak.backlog.project import FLEET_LOGIN, LABEL, Project
from tests.soak.backlog.scenario import GROUP, INTAKE, forge_access, start_fleet
from tests.support.dashboards import PANELS
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fleets import ProcessFleet, until
from tests.support.servers.gitea import LOOPBACK, PASSWORD, gitea
from tests.support.servers.prometheus import alerts, prometheus
from tests.support.waits import WAIT_SECONDS

pytestmark = [pytest.mark.prometheus, pytest.mark.gitea, pytest.mark.sandbox]

SETTINGS = f'agent = "{features.ROLE}"\nbudget = 2\ncheck = "python3 -S check.py"\n'
BUDGET_USD = 0.7
"""It pays for two tickets."""
FIRING = 'count by (alertname) (ALERTS{alertstate="firing"})'


@contextmanager
def watching(fleet, directory, front_seconds):
    """Run a Prometheus whose alerts about backlogs are pending for seconds instead of minutes."""
    rules = []
    for rule in alerts().values():
        is_of_backlog = "convoy_ticket" in rule["expr"] or "convoy_merge_queue" in rule["expr"]
        shortened = {"for": "10s", "expr": rule["expr"].replace("> 7200", f"> {front_seconds}")}
        rules.append({**rule, **shortened} if is_of_backlog else rule)
    file = directory.with_suffix(".yml")
    file.write_text(yaml.safe_dump({"groups": [{"name": "codeconvoy", "rules": rules}]}))
    targets = [member.address().removeprefix("http://") for member in fleet.members.values()]
    with prometheus(directory, targets, 2, [file]) as running:
        yield running


def expect(watcher, query, values):
    until(lambda: watcher.values(query) == values, lambda: f"{query} is {values}: {watcher.values(query)}")


def label_issue(maintainer, project, feature):
    """Return the path of a new ticket's issue."""
    issue = maintainer("POST", f"{project.api}/issues", title="A feature", body=features.word_issue(feature))
    path = f"{project.api}/issues/{issue['number']}"
    maintainer("POST", f"{path}/labels", labels=[LABEL])
    return path


def revoke_tokens(account):
    url = f"{account.url}/api/v1/users/{account.login}/tokens"
    with httpx2.Client(auth=(account.login, PASSWORD), timeout=WAIT_SECONDS, **LOOPBACK) as client:
        while tokens := client.get(url).raise_for_status().json():
            client.delete(f"{url}/{tokens[0]['id']}").raise_for_status()


def work_without_alerts(watcher, maintainer, project):
    """Merge one ticket, and leave another with its reviewer."""
    panels = PANELS["the backlog"]
    waits = f"{panels['What tickets wait for']} > 0"

    def are_ready():
        project.ci.work()
        return len(project.list_awaiting_review()) == 2

    expect(watcher, panels["Tickets merged in the last 24 hours"], {GROUP: 0})
    for feature in (5, 10):  # these don't conflict
        label_issue(maintainer, project, feature)
    expect(watcher, waits, {f"{GROUP},ci": 2})
    until(are_ready, "both have passed CI")
    project.approve(project.list_awaiting_review()[0])
    expect(watcher, panels["Tickets merged in the last 24 hours"], {GROUP: 1})
    expect(watcher, waits, {f"{GROUP},person": 1})
    expect(watcher, panels["Longest time at the front of a merge queue"], {"": 0})
    money = {f"cost,{GROUP}": 2 * features.REPLY_USD, f"budget,{GROUP}": BUDGET_USD}
    expect(watcher, panels["Cost against the budget"], pytest.approx(money, abs=0.01))
    until(lambda: all(map(watcher.values, panels.values())), "each panel has data")
    assert watcher.values('count_over_time(ALERTS{alertstate="firing"}[1h])') == {}


def test_each_stop_raises_one_alert_and_healthy_work_none(kafka, redis_url, prefix, tmp_path):
    with (
        gitea(has_actions=True) as admin,
        ModelServer(model=features.FeatureModel(), key=KEY) as server,
        ProcessFleet(
            kafka,
            redis_url,
            prefix,
            tmp_path / "fleet",
            roles=features.write_role(server.url),
            environment={"no_proxy": "127.0.0.1"},
        ) as fleet,
    ):
        maintainer, account = map(admin.add_user, ("ann", FLEET_LOGIN))
        project = Project(maintainer, SHOP, tmp_path / SHOP, {**FILES, "convoy.toml": SETTINGS.encode()})
        access = forge_access(account, tmp_path)
        start_fleet(fleet, access, features.ROLE, f"{SHOP} --budget {BUDGET_USD} --interval 2")
        with watching(fleet, tmp_path / "healthy", front_seconds=7200) as watcher:
            work_without_alerts(watcher, maintainer, project)

        with watching(fleet, tmp_path / "faults", front_seconds=1) as watcher:
            issue = label_issue(maintainer, project, 15)
            expect(watcher, FIRING, {"ConvoyBacklogOutOfBudget": 1})
            maintainer("PATCH", issue, state="closed")
            expect(watcher, FIRING, {})

            with fleet["runner"].paused():
                project.approve(project.list_awaiting_review()[0])
                expect(watcher, FIRING, {"ConvoyMergeQueueStalled": 1})
            expect(watcher, 'sum(convoy_tickets{state="merged"})', {"": 2})
            expect(watcher, FIRING, {})

            revoke_tokens(account)
            expect(watcher, FIRING, {"ConvoyForgeRefusesToken": 1})

            fleet[INTAKE].kill()
            expect(watcher, FIRING, {"ConvoyIntakeMissing": 1})

            # This one ends at its first request to the forge, and is no target of Prometheus.
            fleet.convoy("tickets", SHOP, "--name", "other", "--metrics-port", "0", **access)
            expect(watcher, FIRING, {"ConvoyIntakeMissing": 2})
