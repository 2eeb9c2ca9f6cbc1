"""Later work keeps the limits of its job, and a retry can replace them."""

from operator import attrgetter
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.actions.continuing.limits import check_new_limits
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.setup_notes import setup_notes
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, Retry
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from tests.support.samples.git_repos import commit, repository
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

limits_of = attrgetter("spec.deadline_seconds", "spec.round_seconds", "spec.max_rounds")


def slow_agent(task, request, files):
    if task.deadline_seconds < 7200:
        raise AgentError("it needs two hours")
    return {request: "done"}


@pytest.mark.extended
@pytest.mark.parametrize("names_task", [False, True])
def test_the_limits_of_a_retry_hold_in_later_work(tmp_path, names_task, monkeypatch):
    monkeypatch.setattr("codeconvoy.orchestrator.actions.continuing.retry.forget_usage_limits", AsyncMock())
    repo = repository(tmp_path / "shop", {"a": b""})
    with goal_jobs(repo, slow_agent, "") as jobs:
        failed = jobs.run("first", deadline_seconds=9000, max_rounds=1)
        goal = goal_ids(failed)["first"]
        steering = Steering(jobs.fleet, SimpleNamespace(data=tmp_path / "data"), print)
        retry = steering.retry(
            goal if names_task else failed.job_id, limits={"max_round_time": "2h", "internet": True}
        )
        retried = jobs.finish(jobs.wait(retry).successor)
        assert (retried.status, limits_of(retried)) == ("succeeded", (9000, 7200, 1))
        assert limits_of(jobs.tell(goal, "second")) == (9000, 7200, 1)
        commit(repo, {"mine": b""})
        updated = jobs.update(retried)
        assert limits_of(updated) == (9000, 7200, 1)
        assert (retried.spec.internet, updated.spec.internet) == (True, False)


@pytest.mark.parametrize(("group", "way"), [(None, "convoy cancel"), (GroupSpec(name="all"), "run --each")])
def test_a_limit_that_would_be_ignored_is_refused(group, way):
    running = JobState(job_id="job", spec=JobSpec(repository=".", group=group))
    check_new_limits(running, {"max_time": None, "internet": False})
    with pytest.raises(BadInput, match=way):
        check_new_limits(running, {"max_time": "6h"})
    with pytest.raises(BadInput, match=way):
        check_new_limits(running, {"internet": True})


def test_the_web_is_advised_only_where_the_option_works(tmp_path):
    role = Role(
        name="a", kind=RoleKind.EDIT, provider=CODING_AGENT, description="", options={"preset": "aider"}
    )

    def is_advised(**fields):
        (line,) = setup_notes(Settings(own_machine=True), JobSpec(repository=str(tmp_path), **fields), [role])
        return "--internet" in line

    assert is_advised(retry=Retry(job="earlier"))
    assert not is_advised(retry=Retry(job="earlier"), group=GroupSpec(name="all"))
    assert not is_advised(retry=Retry(is_update=True))
    assert not is_advised(plan_only=True)
