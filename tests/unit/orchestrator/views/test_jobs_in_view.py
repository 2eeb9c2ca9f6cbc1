"""The jobs that commands without an id see, when other owners have run many since."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.fixes import find_workspace
from codeconvoy.orchestrator.client.group_results import publish_named
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.views.lookup import UNFINISHED, find_job, find_task
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, TicketIssue
from codeconvoy.schemas.results import Imported
from codeconvoy.workers.job_projection.protocol import RECENT_JOBS
from tests.support.fakes.jobs import projection_of
from tests.support.samples.git_repos import git, repository

IMPORTED = Imported(commit="c" * 40, files=())


@pytest.fixture
def repo(tmp_path, monkeypatch):
    monkeypatch.setenv("CONVOY_OWNER", "ann")
    return repository(tmp_path / "repo", {"notes": b""})


def job(at, place, imported=IMPORTED, **fields):
    return JobState(
        job_id=f"{at:04}",
        spec=JobSpec(repository=str(place), goal="g", **{"workspace": f"w{at}", "owner": "ann", **fields}),
        imported=imported,
        status=JobStatus.SUCCEEDED,
        facts=1,
        submitted_at=at,
        updated_at=at,
    )


def seen(repo, *jobs):
    others = [job(1_000 + number, repo, owner="bob") for number in range(RECENT_JOBS)]
    projection = asyncio.run(projection_of(*jobs, *others))
    return [one.submitted_at for one in asyncio.run(jobs_in_view(projection, repo)) if one.owner == "ann"]


def test_only_the_last_results_of_a_long_history_are_read(repo):
    assert seen(repo, *(job(at, repo) for at in range(50))) == [49, 48, 47, 46, 45]


@pytest.mark.parametrize("fields", [{"plan_only": True}, {"imported": None}])
def test_jobs_without_a_result_do_not_hide_an_earlier_one(repo, fields):
    assert 0 in seen(repo, job(0, repo), *(job(at, repo, **fields) for at in range(1, 12)))


def test_jobs_for_a_url_or_a_commit_are_found_by_their_owner(repo):
    assert seen(repo, job(0, "https://forge.test/repo"), job(1, repo, ref="c" * 40)) == [1, 0]


def test_a_recent_job_brings_its_whole_result_however_it_spells_the_repository(repo, tmp_path):
    link = tmp_path / "link"
    link.symlink_to(repo)
    assert seen(repo, job(0, link, workspace="w"), job(2_000, link, workspace="w")) == [2_000, 0]


@pytest.mark.parametrize("owner", ["ann", ""])
def test_a_clone_means_only_its_own_repository_on_a_deployed_fleet(repo, monkeypatch, owner):
    def meant(*jobs):
        return asyncio.run(find_job(asyncio.run(projection_of(*jobs)), None)).submitted_at

    git(repo, "remote", "add", "origin", "https://forge.test/acme/shop.git")
    monkeypatch.chdir(repo)
    foreign = job(2, "https://forge.test/acme/blog", owner=owner)
    assert meant(foreign) == 2, "the fleet is local"

    monkeypatch.setenv("CONVOY_KAFKA", "127.0.0.1:1")
    monkeypatch.setenv("CONVOY_REDIS", "redis://127.0.0.1:1")
    with pytest.raises(BadInput, match=r"no recent job in this repository.*convoy jobs"):
        meant(foreign)
    for place in (repo, "https://forge.test/acme/shop"):
        assert meant(job(1, place, ref="other", owner=owner), foreign) == 1

    monkeypatch.chdir(repo.parent)
    assert meant(foreign) == 2


TICKET = {"ticket": "7", "issue": TicketIssue(name="#7", event=1)}


@pytest.mark.parametrize("ref", ["HEAD", "other"])
def test_a_later_ticket_does_not_hide_the_job_that_the_user_has_started(repo, monkeypatch, ref):
    monkeypatch.chdir(repo)
    projection = asyncio.run(projection_of(job(1, repo, ref=ref), job(2, repo, **TICKET)))
    assert asyncio.run(find_job(projection, None)).job_id == "0001"


CHANGES = {
    "cancel": lambda steering: steering.cancel(None),
    "retry": lambda steering: steering.retry(None),
    "tell": lambda steering: steering.tell(None, "Go on"),
    "undo": lambda steering: steering.undo(None),
    "update": lambda steering: steering.update(None, None),
    "publish": lambda steering: publish_named(steering.fleet, None, {}),
    "rescue": lambda steering: find_task(steering.fleet.jobs(), None, UNFINISHED),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_without_an_id_a_ticket_is_shown_but_not_changed(repo, monkeypatch, change):
    async def read_inbox(fleet, here):
        return SimpleNamespace(job_to_update=ticket)

    monkeypatch.chdir(repo)
    monkeypatch.setattr("codeconvoy.orchestrator.client.steering.read_inbox", read_inbox)
    ticket = job(2, repo, **TICKET)
    projection = asyncio.run(projection_of(ticket))
    assert asyncio.run(find_job(projection, None)).job_id == "0002"
    with pytest.raises(BadInput, match=r"a ticket has to be named.*give its id: 0002"):
        asyncio.run(change(Steering(SimpleNamespace(jobs=lambda: projection), None, print)))


def test_the_pull_request_of_a_ticket_is_fixed_only_if_it_is_named(repo):
    async def view(name):
        link = SimpleNamespace(number=int(name[1:]), url=name)
        return SimpleNamespace(name=name, published=SimpleNamespace(pull_request=link))

    jobs = (replace(one, change=1) for one in (job(1, repo), job(2, repo, **TICKET)))
    projection = asyncio.run(projection_of(*jobs))
    reader = SimpleNamespace(view=view, names=AsyncMock(return_value=["w1", "w2"]))
    fleet = SimpleNamespace(jobs=lambda: projection, workspaces=lambda: reader)
    assert [asyncio.run(find_workspace(fleet, wanted)) for wanted in (None, "2")] == ["w1", "w2"]
