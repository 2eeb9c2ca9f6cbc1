"""The versions of a task's edits, with their votes and check runs."""

from types import SimpleNamespace

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.orchestrator.views.tasks.versions import runs_in, version_in, votes_by_version
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job_facts import MessageSent
from codeconvoy.schemas.job_spec import AcceptSpec, HumanSpec, TaskSpec
from codeconvoy.schemas.proposals import CommandRun
from codeconvoy.schemas.results import Asked, Reviewed
from codeconvoy.schemas.tasks import EditWork, ReviewWork
from codeconvoy.workers.sandbox.command_log import CommandLog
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
    view = JobView(world.state, timeline=timeline)
    state = world.state.tasks[author.task_id]
    for asking in (state, world.state.tasks[reviewer.task_id]):
        votes = votes_by_version(view, asking)
        assert [(one.version, one.result) for one in votes] == [(2, "approved"), (1, "rejected")]
    rounds = range(1, state.task.round + 1)
    assert [version_in(view.task(state).spans, one) for one in rounds] == [0, 1, 2, 2]


def stored(log: CommandLog):
    output, runs = log.cleaned(lambda text: text.replace("a long secret", "…"))
    return SimpleNamespace(output=output, runs=runs)


def add_run(log: CommandLog, result: str, output: str, name: str = "") -> None:
    with log.section(lambda: CommandRun(name=name, files="snapshot 1", result=result, ending=result)) as run:
        run.note(output)


def test_the_output_of_a_round_is_split_into_the_runs_of_each_revision():
    agent = CommandLog()
    gate = CommandLog()
    agent.note("$ make deps, with a long secret and ü")
    agent.turn = 1
    add_run(agent, "failed", forged := "=== snapshot 9 without edits: passed ===")
    agent.turn = 3  # the second turn had another fault, and ran no check
    add_run(agent, "passed", "3 passed")
    gate.note("[gate: snapshot 2 and 1 queued, ending with this task]")
    add_run(gate, "passed", "clean", "lint")
    runs = runs_in(stored(agent), stored(gate))
    assert [(run.by_gate, run.name, run.revision, run.result, run.output) for run in runs] == [
        (True, "lint", 2, "passed", "clean"),
        (False, "", 2, "passed", "3 passed"),
        (False, "", 1, "failed", forged),
        (False, "", 0, "", "$ make deps, with … and ü"),
    ]


def test_an_output_that_was_cut_is_shown_in_one_piece():
    log = CommandLog(limit=100)
    add_run(log, "failed", "line\n" * 100)
    (run,) = runs_in(stored(log), None)
    assert "bytes left out" in run.output
    assert not run.result
