"""A job shows when and why `prepare` runs."""

from codeconvoy.orchestrator.ui.cli.terminal.job_events import notices
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.job.life_cycle.prepare_runs import KEPT_RUNS
from codeconvoy.schemas.job_facts import TaskDelayed
from codeconvoy.schemas.job_spec import TaskSpec
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def test_each_run_is_shown_once_and_is_no_trouble():
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="agent", goal="Add httpx"),), pipeline=EDITS_ONLY))
    world.imports()
    task_id = world.queue[-1].task_id

    def report(reason):
        before = world.state
        world.say(TaskDelayed(task_id=task_id, round=1, agent_id="a", reason=reason, is_preparing=True))
        return list(notices(JobView(before), JobView(world.state)))

    for number in range(KEPT_RUNS + 2):
        assert report(f"lock {number}") == [f"agent Add httpx: running `prepare`: lock {number}"]
        assert report(f"lock {number}") == []
    assert (len(world.state.prepare_runs), world.state.tasks[task_id].troubles) == (KEPT_RUNS, ())


def test_each_run_of_the_gate_counts_and_is_not_shown_as_an_agents():
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="agent", goal="Add httpx"),), pipeline=EDITS_ONLY))
    world.imports()
    before = world.state
    same = {"task_id": world.queue[-1].task_id, "round": 1, "agent_id": "a", "reason": "fresh"}
    for started_at in (1, 2, 2):
        world.say(TaskDelayed(**same, is_preparing=True, is_gate=True, started_at=started_at))
    lines = list(notices(JobView(before), JobView(world.state)))
    assert lines == ["check of the result: running `prepare`: fresh"] * 2
