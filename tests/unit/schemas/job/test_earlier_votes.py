"""What counts of the votes on earlier versions of a change."""

import pytest

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import request_of_decision
from codeconvoy.orchestrator.views.needs_person.decisions import open_decisions
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.reviews.earlier_votes import MAX_EARLIER_VOTES
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus, MessageSent
from codeconvoy.schemas.job_spec import AcceptSpec, Pipeline, TaskSpec
from codeconvoy.schemas.results import Imported, Reviewed, Worked
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, ImportWork, ReleaseWork, ReviewWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, cast, decide, spec

TWO = ("a", "b")
ACCEPT = AcceptSpec(reviewers=TWO, arbiter="human")


def started(job=None, *, submit=submitted, has_gate=False, **fields):
    given = {"files": (), "tasks": (TaskSpec(role="author"),), "pipeline": EDITS_ONLY, "accept": ACCEPT}
    world = JobWorld(job or spec(**given | fields), submit)
    world.answer(world.one(ImportWork)[0], result=Imported(commit="c", files=("a.py",), has_gate=has_gate))
    return world


def hold(world, kind=EditWork, reply=""):
    world.answer(world.one(kind)[0], AnswerKind.HELD, Worked(reply=reply), held=len(world.log))


def vote(world, *votes):
    for approved in votes:
        task, work = world.one(ReviewWork)
        comments = (f"round {len(work.earlier_votes)}",)
        world.answer(task, result=Reviewed(approved=approved, lens="", comments=comments, held=work.held))


def rejected(**fields):
    """Return a job whose user has rejected a change, which its author proposes again."""
    world = started(**fields)
    hold(world)
    vote(world, True, False)
    decide(world, False)
    hold(world, reply="It is right as it is")
    return world


def test_reviewers_get_the_earlier_votes_and_the_reply():
    world = rejected()
    work = world.one(ReviewWork)[1]
    shown = ["a approved: round 0", "b rejected: round 0", "arbiter me rejected: my view"]
    assert (list(map(str, work.earlier_votes)), work.reply) == (shown, "It is right as it is")


@pytest.mark.parametrize(("approved", "then"), [(True, "ReleaseWork"), (False, "EditWork")])
def test_no_quorum_overrules_a_person(approved, then):
    world = rejected()
    vote(world, True, True)
    assert world.doing() == []
    (decision,) = open_decisions(world.state)
    assert str(request_of_decision(decision)).splitlines()[:3] == [
        "A new version of “improve it” waits for you",
        "  earlier, arbiter me rejected: my view",
        "  the author replied: It is right as it is",
    ]
    decide(world, approved)
    assert world.doing() == [then]


def test_an_old_log_folds_as_before():
    world = rejected(submit=old_log(without="remembers_votes"))
    assert world.one(ReviewWork)[1].earlier_votes == ()
    vote(world, True, True)
    assert world.doing() == ["ReleaseWork"]


def test_a_role_that_has_rejected_is_not_asked_again():
    world = started(accept=AcceptSpec(reviewers=TWO, arbiter="c"))
    hold(world)
    vote(world, True, False, False)
    hold(world)
    vote(world, True, True)
    assert world.doing() == ["ReleaseWork"]


def test_a_rejection_outlasts_any_number_of_later_votes():
    world = rejected(max_rounds=MAX_EARLIER_VOTES)
    for _ in range(MAX_EARLIER_VOTES // 2 + 1):
        vote(world, False, False)
        hold(world)
    assert len(world.one(ReviewWork)[1].earlier_votes) == MAX_EARLIER_VOTES
    vote(world, True, True)
    assert (world.doing(), len(open_decisions(world.state))) == ([], 1)


def test_silence_does_not_lift_a_rejection():
    world = rejected()
    vote(world, True, True)
    while not world.proposed:
        world.pass_deadline()
    world.answer_voids()
    world.ends(JobStatus.FAILED, "arbiter me rejected: my view")


def test_the_next_change_of_a_task_starts_without_votes():
    world = rejected(tasks=(TaskSpec(role="author"), TaskSpec(role="other")))
    vote(world, True, True)
    decide(world, True)
    task, _ = world.one(ReleaseWork)
    world.writes(world.one(ReleaseWork), "a.py")
    cast(world, MessageSent(task_id=task.task_id, text="More", by="me"))
    assert world.state.tasks[task.task_id].status.is_open
    assert world.state.tasks[task.task_id].discussion.votes == ()


@pytest.mark.parametrize("is_retry", [True, False])
def test_a_rejection_holds_in_a_later_job(is_retry):
    world = rejected(max_rounds=2)
    vote(world, False, False)
    world.ends(JobStatus.FAILED)
    (author,) = (state for state in world.state.tasks.values() if state.task.role == "author")
    retry = Leftovers(world.state, world.state.spec, {}, (), ()).plan()
    later = started(retry if is_retry else follow_up(world.state, [author]))
    hold(later)
    vote(later, True, True)
    assert [str(one.rejection) for one in open_decisions(later.state)] == ["arbiter me rejected: my view"]


def test_a_rejection_of_one_file_holds():
    pipeline = Pipeline(review=TWO, quorum=2, test=())
    world = JobWorld(spec(pipeline=pipeline, accept=AcceptSpec(arbiter="human")))
    world.imports("a.py")
    world.writes(world.one(EditWork))
    vote(world, True, False)
    decide(world, False)
    world.answer(world.one(EditWork)[0], result=Worked(reply="It is right"))
    assert world.one(ReviewWork)[1].reply == "It is right"
    vote(world, True, True)
    assert world.state.units["a.py"].stage == "review"
    decide(world, True)
    world.closes("a.py")
    vote(world, True, True)
    assert world.state.units["a.py"].stage == "done"


@pytest.mark.parametrize("has_gate", [True, False])
def test_behind_a_gate_a_rework_is_compared_before_it_is_tested_and_reviewed_again(has_gate):
    world = started(has_gate=has_gate, accept=AcceptSpec(tester="t", reviewers=("a",)))
    hold(world)
    hold(world, AddTestsWork)
    vote(world, True)
    task, first = world.one(ReleaseWork)
    world.send_back(task)
    hold(world)
    if has_gate:
        second = world.one(ReleaseWork)[1]
        assert (second.approval, second.reworked.proposal > first.approval.held.proposal) == (
            first.approval,
            True,
        )
        hold(world, ReleaseWork)  # its lines differ
    assert world.doing() == ["AddTestsWork"]


def test_a_change_that_is_only_slow_is_compared_before_it_is_reviewed_again():
    world = started(has_gate=True)
    hold(world)
    vote(world, True, True)
    task, first = world.one(ReleaseWork)
    world.answer(task, AnswerKind.SENT_BACK, check_output="stopped", is_overdue=True)
    hold(world)
    assert world.one(ReleaseWork)[1].approval == first.approval


def test_a_correction_for_the_check_is_reviewed_again():
    world = started(has_gate=True)
    hold(world)
    vote(world, True, True)
    world.answer(world.one(ReleaseWork)[0], AnswerKind.SENT_BACK, check_output="failed")
    hold(world)
    assert world.doing() == ["ReviewWork"] * 2


def test_a_release_does_not_count_the_failed_turns_of_its_author_again():
    world = started()
    result = Worked(failed_turns=2)
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, result, held=len(world.log))
    vote(world, True, True)
    world.answer(world.one(ReleaseWork)[0], result=result, changed=["a.py"])
    assert world.state.tally.failed_turns == 2
