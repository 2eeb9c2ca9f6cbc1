"""100 tickets reach main on a real Gitea, while a person only labels and approves.

No count relies on codeconvoy's log: they come from Gitea, its runner, the model, and the check itself.
"""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from statistics import mean

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.bench.tickets import features
from tests.bench.tickets.features import FeatureModel, find_features, has_changelog_line
from tests.bench.timeline import Timeline
from tests.soak.backlog.issues import SHOP
from tests.soak.backlog.project import FLEET_LOGIN, LABEL, Project, issue_number
from tests.soak.backlog.scenario import GROUP, LOOK_SECONDS, OWNER, forge_access, start_fleet
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fleets import ProcessFleet
from tests.support.samples.git_repos import git
from tests.support.servers.gitea import Person, gitea

OPEN = 20
BUDGET_USD = 100
GIT_REQUESTS = 40
STANDSTILL_SECONDS = 900.0
"""The first merge may come only after all pull requests have been opened."""
_AIMS = {"runs of the check": 3, "runs of CI": 2, "dismissed approvals": 1}
"""For a ticket without a repair."""
_USUAL_PAGE_SIZE = 50
_FLEETS_GIT = "git/fleet"
"""Tells its requests from those of CI, since nobody logs in to read a public repository."""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    tickets = range(1, testbed.count(100, least=5) + 1)
    directory = testbed.directory
    log = directory / "gitea.log"
    model = FeatureModel()
    with (
        testbed.prefix() as prefix,
        gitea(has_actions=True, request_log=log, page_size=_USUAL_PAGE_SIZE, is_lazy=True) as admin,
        ModelServer(model=model, key=KEY) as server,
        ProcessFleet(
            testbed.kafka,
            testbed.redis,
            prefix,
            directory / "fleet",
            roles=features.write_role(server.url),
            environment={"no_proxy": "127.0.0.1", "GIT_HTTP_USER_AGENT": _FLEETS_GIT},
        ) as fleet,
        closing(Timeline(fleet, directory / "timeline")) as timeline,
    ):
        maintainer, account = map(admin.add_user, ("ann", FLEET_LOGIN))
        project = Project(maintainer, SHOP, directory / SHOP, features.list_files(len(tickets), timeline))
        _label(maintainer, project, tickets)
        began = time.monotonic()
        options = f"{SHOP} --budget {BUDGET_USD} --max-prs {OPEN}"
        start_fleet(fleet, forge_access(account, directory), features.ROLE, options)
        if not _approve_until_merged(project, len(tickets), testbed.say):
            raise Wrong(f"nothing moves:\n{fleet.convoy('status', GROUP, CONVOY_OWNER=OWNER).out}")
        minutes = (time.monotonic() - began) / 60
        counts = _count_by_ticket(project, timeline, _check_main(project, tickets))
        yield from _list_counts(counts, tickets, model)
        yield from _count_requests(log.read_text(), len(tickets))
        yield Figure(f"{len(tickets)} tickets reach main", minutes, "min", how=f"at most {OPEN} are open")
        yield Figure("all tickets, cost", _check_cost(fleet, model), "$", "budget", BUDGET_USD)


def _label(maintainer: Person, project: Project, tickets: Sequence[int]) -> None:
    for ticket in tickets:
        body = features.word_issue(ticket)
        maintainer("POST", f"{project.api}/issues", title=f"Feature {ticket}", body=body)
        maintainer("POST", f"{project.api}/issues/{ticket}/labels", labels=[LABEL])


def _approve_until_merged(project: Project, tickets: int, say: Callable[[str], None]) -> bool:
    """Return False if the fleet comes to a standstill."""
    left = tickets
    progressed_at = time.monotonic()
    while left and time.monotonic() < progressed_at + STANDSTILL_SECONDS:
        time.sleep(LOOK_SECONDS)
        project.ci.work()
        for pull in project.list_awaiting_review():
            project.approve(pull)
            say(f"approved: {pull['title']}")
        if (still_open := project.count_open_issues()) < left:
            left = still_open
            progressed_at = time.monotonic()
            say(f"{tickets - left} of {tickets} tickets are merged")
    return not left


def _check_main(project: Project, tickets: Sequence[int]) -> list[int]:
    """Return the tickets in the order of their merges."""
    clone = project.check_commits()
    order = find_features(git(clone, "log", "--reverse", "--diff-filter=A", "--name-only", "--format="))
    if sorted(order) != list(tickets):
        raise Wrong(f"main has the features {sorted(order)}")
    lines = sorted(find_features((clone / features.CHANGELOG).read_text()))
    if lines != list(filter(has_changelog_line, tickets)):
        raise Wrong(f"the changelog has lines for {lines}")
    return order


def _check_cost(fleet: ProcessFleet, model: FeatureModel) -> float:
    billed = model.replies.total() * features.REPLY_USD
    group = fleet.ask(lambda connected: connected.jobs().group(OWNER, GROUP))
    assert group is not None, "the group is gone"
    if billed > BUDGET_USD or round(group.ledger.total.usd, 2) != billed:
        raise Wrong(f"the model has billed ${billed}, and the group counts ${group.ledger.total.usd}")
    return billed


def _count_by_ticket(project: Project, timeline: Timeline, order: Sequence[int]) -> dict[str, Counter[int]]:
    """A run of the check counts for that one of its features which was merged last."""
    checks = Counter(
        max(find_features(run.kind), key=order.index, default=order[0]) for run in timeline.runs()
    )
    builds = Counter[int]()
    dismissed = Counter[int]()
    for pull in project.pulls("all"):
        ticket = issue_number(pull)
        builds[ticket] += project.ci.runs[f"refs/pull/{pull['number']}/head"]
        dismissed[ticket] += project.count_dismissed(pull)
    return dict(zip(_AIMS, (checks, builds, dismissed), strict=True))


def _list_counts(
    counts: Mapping[str, Counter[int]], tickets: Sequence[int], model: FeatureModel
) -> Iterator[Figure]:
    sound = [ticket for ticket in tickets if model.replies[ticket] == 1]
    plain = [ticket for ticket in sound if not has_changelog_line(ticket)]
    for name, count in counts.items():
        for kind, among, aim in (("repair", sound, _AIMS[name]), ("conflict", plain, _AIMS[name] - 1)):
            each = [count[ticket] for ticket in among]
            how = f"the mean of {len(each)} tickets; at most {max(each)}"
            yield Figure(
                f"a ticket without a {kind}, {name}", mean(each), "", "aim", aim, 1, at_most=True, how=how
            )
        yield Figure(f"a ticket, {name}", count.total() / len(tickets), "")


def _count_requests(log: str, tickets: int) -> Iterator[Figure]:
    by_git = log.count(f'"{_FLEETS_GIT}"')
    yield Figure("a ticket, git requests", by_git / tickets, "", "aim", GIT_REQUESTS, 1, at_most=True)
    to_api = len(re.findall(rf' {FLEET_LOGIN} \[.*?\] "\w+ /api/v1/', log))
    yield Figure("a ticket, API requests", to_api / tickets, "")
