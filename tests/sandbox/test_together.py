"""Steps that only work together, with scripted agents, in a project whose check passes."""

import pytest

from codeconvoy.workers.agents.last_message import NOTHING_TO_DO
from tests.support.agents.agent_roles import KEYS, SED_ROLE, sed
from tests.support.processes.agent_jobs import Place, authors
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.journey

FILES = {"a": b"sync\n", "b": b"sync\n", "c": b"sync\n", "list": b"first\n\n\n\nlast\n"}
CHECK = "cmp a b && cmp b c"
IDLE = f"echo {NOTHING_TO_DO}"


@pytest.fixture
def place(redis_server, tmp_path_factory, tmp_path):
    repository(tmp_path / "repo", FILES)
    with HostedFleet(
        redis_server, tmp_path_factory.mktemp("fleet"), roles=SED_ROLE, environment=KEYS
    ) as fleet:
        fleet.share(*CORE, "sed")
        yield Place(fleet, None, tmp_path)


def part(name: str, first: str, later: str = IDLE) -> dict[str, object]:
    """A step that converts one file. `later` runs once it finds that file converted."""
    return sed(f"if grep -qx sync {name}; then {first}; else {later}; fi", id=name, together="port")


def test_a_set_is_mended_with_all_parts_and_lands_as_one_commit(place: Place) -> None:
    fleet = place.fleet
    spec = place.job(
        part("a", "echo async > a; sed -i s/first/A/ list"),
        part("b", "echo typo > b; sed -i s/last/B/ list", later="cp c b"),  # `c` is a sibling's part
        part("c", "echo async > c"),
        check=CHECK,
    )
    job_id = fleet.submit(spec)
    summary = fleet.convoy("watch", job_id).good().out
    assert "3 of 3 ready" in summary
    branch = f"convoy/{spec['workspace']}"
    assert place.files(branch) == {**dict.fromkeys("abc", b"async\n"), "list": b"A\n\n\n\nB\n"}
    assert git(place.directory / "repo", "rev-list", "--count", f"HEAD..{branch}").strip() == "1"
    job = fleet.ended(job_id)
    assert job.tally.turns == {"first": 3, "check": 3}
    carrier, sibling, _ = (author.task.task_id for author in authors(job))
    assert f"For the whole set: convoy undo {carrier[:8]}" in fleet.convoy("undo", sibling).err
    assert "includes the rest of its set" in fleet.convoy("undo", carrier).good().out
    assert fleet.audit().clean
