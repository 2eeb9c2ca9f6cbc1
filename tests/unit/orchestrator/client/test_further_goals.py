"""A goal that is added beside those of a watched job."""

import asyncio
from unittest.mock import AsyncMock, Mock

from codeconvoy.orchestrator.actions.submit import preview
from codeconvoy.orchestrator.client.further_goals import start_goal_like, typed_choices
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec, TaskSpec
from codeconvoy.workers.roles.registry import load_roles
from tests.support.samples.git_repos import repository

SETTINGS = b'agent = "codex"\ncheck = "make test"\nprepare = "make"\n'


def started_like(spec, cache, **choices):
    control = Mock(settings=Settings(cache=cache), start=AsyncMock())
    asyncio.run(start_goal_like(control, job_of(spec), "Add paging", choices))
    return preview(control.start.await_args.args[0], load_roles(), cache).spec


def job_of(spec):
    job = Mock(listed_tasks=spec.tasks)
    job.spec = spec
    return job


def test_it_gets_the_typed_settings_and_follows_the_file_in_all_else(tmp_path, monkeypatch):
    monkeypatch.chdir(repo := repository(tmp_path / "shop", {"convoy.toml": SETTINGS}))
    options = {"check": "make all", "budget": 3, "effort": "max", "review": ["codex"], "internet": True}
    first = make_job(repo, ["Rename TAX"], options, tmp_path / "cache", print)
    spec = started_like(first, tmp_path / "cache", effort="low")
    assert [(task.goal, spec.choice_of(task).effort) for task in spec.tasks] == [("Add paging", "low")]
    assert (spec.check, spec.budget.usd, spec.accept, spec.internet) == ("make all", 3, first.accept, True)
    assert set(spec.given.names) == {"check", "budget", "effort"}

    of_file = JobSpec(repository=str(repo), check="tox", tasks=(TaskSpec(role="codex", goal="Rename TAX"),))
    spec = started_like(of_file, tmp_path / "cache")
    assert (spec.check, spec.prepare) == ("tox", "")


def test_only_choices_that_the_file_has_not_made_are_offered_again():
    spec = JobSpec(
        repository="/shop",
        tasks=(TaskSpec(role="codex", goal="Rename TAX"),),
        models={"codex": "gpt-5.4"},
        efforts={"codex": "low"},
        given=GivenSettings(from_file=("agent", "effort")),
    )
    assert typed_choices(job_of(spec)) == {"model": "gpt-5.4"}
