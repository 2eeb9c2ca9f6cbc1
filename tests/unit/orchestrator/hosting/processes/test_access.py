"""The table of who reads and writes which topic: it is what the components do, and what the rights are."""

import re
from pathlib import Path

import pytest

from codeconvoy.orchestrator.admin.operations.broker_health import user_of
from codeconvoy.orchestrator.admin.operations.rights import (
    OPERATOR,
    Operation,
    Right,
    grants,
    rights_by_process,
)
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.hosting.processes.access import SUBMITTER, access_by_process
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS
from codeconvoy.orchestrator.hosting.processes.components import folds_of
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from tests.support.fakes.bus import MemoryBus
from tests.support.pages import ROOT
from tests.support.servers.ports import CLOSED

TOPICS = Topics("fleet")
ROLES = load_roles()
ACCESS = access_by_process(TOPICS, ROLES)
DESIGN = ROOT / "docs" / "design" / "architecture.md"


def test_only_a_daily_ceiling_makes_agents_workers_need_the_right_to_read_jobs() -> None:
    assert TOPICS.jobs not in ACCESS["generator"].reads
    assert TOPICS.jobs in access_by_process(TOPICS, ROLES, has_daily_ceiling=True)["generator"].reads


def test_the_groups_and_topics_are_those_of_the_components(tmp_path: Path) -> None:
    redis = open_redis(f"redis://{CLOSED}/0")
    fleet = Fleet(
        bus=MemoryBus(),
        redis=redis,
        redis_prefix="fleet",
        codec=Codec.create(),
        topics=TOPICS,
        roles=ROLES,
        credentials={},
        settings=WorkerSettings(cache=tmp_path),
    )
    for kind in FOLDS:
        folds = folds_of(kind, fleet).values()
        assert ACCESS[kind].consumes == {TOPICS.group(fold.name): fold.topic for fold in folds}


def test_every_topic_is_written_and_read_by_somebody() -> None:
    topics = {item.name for item in TOPICS.settings((*fleet_roles(),))}
    written = {topic for access in ACCESS.values() for topic in access.writes}
    assert written == topics
    # The event store is for people and their programs.
    consumed = {topic for access in ACCESS.values() for topic in (*access.consumes.values(), *access.reads)}
    assert consumed == topics - {TOPICS.events}


def fleet_roles() -> set[str]:
    """The names of all roles that have a queue."""
    return ACCESS.keys() - FOLDS.keys() - {SUBMITTER}


def test_the_design_page_names_who_writes_each_topic() -> None:
    kinds = {SUBMITTER: "users", **{name: name for name in FOLDS}}
    rows = re.findall(r"^\| `([\w.<>-]+)` \| .* \| .* \| (.*) \|$", DESIGN.read_text(), re.MULTILINE)
    for topic, writers in rows:
        name = f"{TOPICS.prefix}.{topic.replace('<role>', 'merge')}"
        expected = {kinds.get(who, "workers") for who, access in ACCESS.items() if name in access.writes}
        assert set(writers.split(", ")) - {"`convoy`"} in (expected, {"every process"}), topic
    assert len(rows) == 9


def test_programs_that_submit_may_do_nothing_else() -> None:
    rights = {(right.operation, right.name) for right in rights_by_process(TOPICS, ROLES)[SUBMITTER]}
    assert rights == {
        (Operation.WRITE, "fleet.submissions"),
        (Operation.READ, "fleet.submissions.answers"),
        (Operation.READ, "fleet.submissions.updates"),
    }


def test_nobody_may_delete() -> None:
    granted = {right.operation for rights in rights_by_process(TOPICS, ROLES).values() for right in rights}
    assert Operation.DELETE not in granted


def test_only_orchestrator_and_operators_may_create_topics() -> None:
    def creates(rights: tuple[Right, ...]) -> bool:
        return any(right.operation is Operation.CREATE for right in rights)

    found = {name for name, rights in rights_by_process(TOPICS, ROLES).items() if creates(rights)}
    assert found == {"orchestrator", OPERATOR}


def test_each_process_has_a_user_of_its_own_or_not() -> None:
    own = grants(TOPICS, ROLES, ["isort", "git"], "User:{prefix}-{process}")
    assert [grant.principal for grant in own] == ["User:fleet-isort", "User:fleet-git"]
    assert {grant.principal for grant in grants(TOPICS, ROLES, (), "User:all")} == {"User:all"}
    with pytest.raises(BadInput, match="no 'isrot'"):
        grants(TOPICS, ROLES, ["isrot"], "User:all")


@pytest.mark.parametrize(
    ("options", "user"),
    [
        ({}, "User:ANONYMOUS"),
        ({"security.protocol": "SSL"}, "User:ANONYMOUS"),
        ({"security.protocol": "SSL", "ssl.keystore.location": "k.p12"}, "User:NAME"),
        ({"security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER"}, "User:NAME"),
        ({"security.protocol": "SASL_SSL", "sasl.username": "me"}, "User:me"),
    ],
)
def test_rights_are_never_advised_for_everybody_in_place_of_a_user(
    options: dict[str, str], user: str
) -> None:
    assert user_of(options) == user
