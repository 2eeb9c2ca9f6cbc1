"""The versions of a task's edits, with their votes and check runs."""

from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.timeline import Timeline
from codeconvoy.orchestrator.views.versions import runs_in, version_in, votes_by_version
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job_facts import MessageSent
from codeconvoy.schemas.job_spec import AcceptSpec, HumanSpec, TaskSpec
from codeconvoy.schemas.results import Asked, Reviewed
from codeconvoy.schemas.tasks import EditWork, ReviewWork
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from tests.support.worlds.job_world import EDITS_ONLY, JOB, JobWorld, cast, spec


def test_a_question_and_the_release_after_a_review_make_no_version():
    fields = {"accept": AcceptSpec(reviewers=("reviewer",)), "human": HumanSpec(wait_for_answers=True)}
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="a"),), pipeline=EDITS_ONLY, **fields))
    world.imports()
    author, _ = world.one(EditWork)
    world.answer(author, result=Asked(question="Which?"))
    cast(world, MessageSent(task_id=author.task_id, text="This", by="ann"))
    for held, approved in enumerate((False, True)):
        world.now += 1_000
        world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=held)
        reviewer, review = world.one(ReviewWork)
        world.now += 1_000
        world.answer(reviewer, result=Reviewed(approved=approved, lens="", held=review.held))

    timeline = Timeline(JOB)
    for fact in world.log:
        timeline.add(fact)
    view, state = JobView(world.state, timeline=timeline), world.state.tasks[author.task_id]
    for asking in (state, world.state.tasks[reviewer.task_id]):
        votes = votes_by_version(view, asking)
        assert [(one.version, one.result) for one in votes] == [(2, "approved"), (1, "rejected")]
    rounds = range(1, state.task.round + 1)
    assert [version_in(view.task(state).spans, one) for one in rounds] == [0, 1, 2, 2]


def test_the_output_of_a_round_is_split_into_its_runs():
    agent, gate = CommandLog(), CommandLog()
    agent.note("$ make deps")
    with agent.section(lambda: "snapshot 1 with edits of a: b.py: passed") as run:
        run.note("=== 3 passed in 1s ===")
    gate.note("[gate: snapshot 2 and 1 queued, ending with this task]")
    with gate.section(lambda: "snapshot 2 with edits of a.py: failed with exit status 2") as run:
        run.note("=== FAILED: test_a ===")
    with gate.section(lambda: "lint on snapshot 2 with edits of a.py: has passed before"):
        pass
    runs = runs_in((agent.content() + gate.content()).decode())
    assert [run.name for run in runs] == ["lint", "", "", ""]
    assert [(run.by_gate, run.files, run.result, run.output) for run in runs] == [
        (True, "snapshot 2 with edits of a.py", "passed", ""),
        (True, "snapshot 2 with edits of a.py", "failed", "=== FAILED: test_a ==="),
        (False, "snapshot 1 with edits of a: b.py", "passed", "=== 3 passed in 1s ==="),
        (False, "", "", "$ make deps"),
    ]
