"""A goal has its own agent, model and effort, which a user can change while its job runs."""

from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import AgentChosen, ModelCalled
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from tests.support.worlds.steered_job import SteeredJob, goal

CODEX = AgentChoice(agent="codex", effort="max")


def choose(job, name, choice=CODEX):
    return job.command(AgentChosen(task_id=job[name].task.task_id, by="ann", choice=choice))


def who(job):
    return [str(view.who) for view in goals_now(JobView(job.state))]


def test_a_task_replaces_the_values_of_its_job_also_in_a_follow_up():
    tasks = goal("a"), goal("b", model="", effort="max")
    job = SteeredJob(*tasks, models={"agent": "small"}, efforts={"agent": "low"})
    assert who(job) == ["agent, small, low effort", "agent, max effort"]
    later = follow_up(job.state, [job["a"], job["b"]])
    assert [str(later.choice_of(task)) for task in later.tasks] == who(job)


def test_a_working_agent_is_cut_off_and_that_costs_no_round():
    job = SteeredJob(goal("a"), goal("b", "a"))
    assert choose(job, "a") is None
    assert job.statuses == "voided waiting"
    job.answer_voids()
    task = job["a"].task
    assert (job.statuses, task.choice, task.round, task.feedback) == ("dispatched waiting", CODEX, 2, ())
    assert roles_asked(job.state.spec) == ("agent", "codex")
    job.void(task)
    assert job["a"].status == "failed"


def test_the_same_choice_cuts_nobody_off_and_a_waiting_goal_goes_on_waiting():
    job = SteeredJob(goal("a"), goal("b", "a"))
    choose(job, "a", AgentChoice(agent="agent", from_file=("model",)))
    choose(job, "b")
    assert job.statuses == "dispatched waiting"
    job.land("a")
    assert (job["b"].status, job["b"].task.choice) == ("dispatched", CODEX)


def test_a_change_that_lands_first_is_not_done_again():
    job = SteeredJob(goal("a"), goal("b"))
    choose(job, "a")
    job.land("a")
    assert job.statuses == "done dispatched"


def test_the_view_names_the_model_that_is_called_until_another_is_chosen():
    job = SteeredJob(goal("a", model="opus"))
    task = job["a"].task
    job.say(ModelCalled(task_id=task.task_id, chosen=task.choice, model="claude-opus-5", effort="medium"))
    assert who(job) == ["agent, claude-opus-5, medium effort"]
    choose(job, "a")
    assert who(job) == ["codex, max effort"]
