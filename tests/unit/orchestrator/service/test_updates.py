"""What a submitter reads on `submissions.updates`, and what it can send in return."""

import json

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.job_file.task_commands import read_command
from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.orchestrator.service.updates import MAX_LINE_CHARS
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.commands import action_of
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job_facts import (
    CallBegun,
    CallEnded,
    JobFinished,
    JobRestored,
    JobStatus,
    PullReported,
    Submission,
)
from codeconvoy.schemas.job_spec import AcceptSpec, CiSpec, HumanSpec, Pipeline, PullRequestSpec, TaskSpec
from codeconvoy.schemas.parts.pull_records import PullReport, PullStage
from codeconvoy.schemas.pull_request.record import PullRecord, pull_job_of
from codeconvoy.schemas.results import Asked, Published, PullRequestLink, Worked
from codeconvoy.schemas.tasks import EditWork, PublishWork
from codeconvoy.schemas.topics import MAX_TASKS_PER_JOB, Topics
from codeconvoy.workers.runtime.bus.protocol import Record
from tests.support.samples.submitted import submitted
from tests.support.worlds.campaign_world import CampaignWorld, problems_in
from tests.support.worlds.job_world import EDITS_ONLY, JOB, JobWorld, cast, spec
from tests.support.worlds.plan_world import given_up, planned, step

CODEC = Codec.create()
TOPICS = Topics()


def written(world, topic=TOPICS.submission_updates, now=0):
    """Return what an orchestrator writes to a topic for a job's log."""
    state = JobState(job_id=JOB)
    outputs = []
    for fact in world.log:
        record = Record(TOPICS.jobs, 0, 0, JOB, CODEC.encode(fact))
        state, more = Orchestrator(CODEC, TOPICS).step(state, record, now)
        outputs += more
    return [output for output in outputs if output.topic == topic]


def read(world, topic=TOPICS.submission_updates):
    return [json.loads(output.value) for output in written(world, topic)]


def send(world, command):
    cast(world, action_of(read_command(command)))


def with_goals(goals, key=b"", **fields):
    world = JobWorld()
    tasks = tuple(TaskSpec(role="agent", id=goal, goal=goal) for goal in goals)
    world.say(submitted(spec(files=(), tasks=tasks, **fields), Submission(key=key)))
    world.imports()
    return world


@pytest.mark.parametrize("key", ["ticket-1", ""])
def test_the_end_is_announced_once_and_alike_after_a_crash(key):
    world = with_goals("abcd", key.encode(), owner="ann", labels={"a": "b"}, pull_request=PullRequestSpec())
    landed, withheld, unchanged, failed = tasks = world.waiting()
    cost = Amounts(nano_usd=NANO // 4)
    world.say(
        CallBegun(call_id="c", task_id=landed.task_id, round=1, worst=cost),
        CallEnded(call_id="c", spent=cost),
    )
    world.answer(landed, result=Worked(), changed=["a"])
    world.answer(withheld, result=Worked(), changed=["b"])
    world.answer(unchanged, result=Worked())
    world.void(failed, "no idea")
    world.closes()
    assert read(world) == []
    link = PullRequestLink(url="https://forge.example/1")
    published = Published(branch="out", commit="c1", base_commit="c0", commits=1, change=1, pull_request=link)
    world.answer(world.one(PublishWork)[0], result=published)
    world.cancel()
    (end,) = read(world)
    expected = {"event": "ended", "status": "partial", "branch": "out", "commit": "c1", "cost_usd": 0.25}
    expected |= {"pull_request": link.url, "owner": "ann", "labels": {"a": "b"}, "reason": world.state.reason}
    assert {name: end[name] for name in expected} == expected
    assert [goal["id"] for goal in end["goals"]] == [task.goal_id for task in tasks]
    assert [goal["state"] for goal in end["goals"]] == ["ready", "stopped", "done", "stopped"]
    assert written(world)[0].key == (key or JOB)
    assert written(world, now=99_000) == written(world)


def test_a_migrated_job_is_not_announced():
    world = JobWorld()
    world.say(JobRestored(spec=spec(), status=JobStatus.SUCCEEDED, reason="", submitted_at=1))
    assert read(world) == []


@pytest.mark.extended
def test_the_goals_of_the_largest_job_come_in_records_that_kafka_takes():
    tasks = (TaskSpec(role="agent"),) * MAX_TASKS_PER_JOB
    world = JobWorld(spec(files=(), tasks=tasks, goal="語" * MAX_LINE_CHARS))
    world.say(JobFinished(status=JobStatus.FAILED, reason="\x01" * 100_000))
    records = [output.value for output in written(world)]
    assert max(map(len, records)) < 1_000_000
    updates = list(map(json.loads, records))
    assert len({update["id"] for update in updates}) == len(updates)
    assert sum(len(update["goals"]) for update in updates) == updates[-1]["goal_count"] == MAX_TASKS_PER_JOB


def test_each_question_comes_with_the_command_that_answers_it():
    world = with_goals("a", human=HumanSpec(wait_for_answers=True))
    for number in (1, 2):
        world.answer(world.waiting()[0], result=Asked(question=f"Which {number}?", delivered=number - 1))
        updates = read(world)
        assert len(updates) == number
        assert updates[-1]["text"] == f"Which {number}?"
        send(world, updates[-1]["replies"][0] | {"text": "That one"})
        assert world.waiting()[0].messages[-1].question == f"Which {number}?"
    assert updates[0]["id"] != updates[1]["id"]


def test_a_question_is_announced_though_the_job_does_not_wait():
    world = with_goals("a")
    world.answer(world.waiting()[0], result=Asked(question="Which?"))
    world.ends(JobStatus.PARTIAL)
    assert [update["event"] for update in read(world)] == ["needs_person", "ended"]


def test_a_split_vote_is_decided_by_a_reply():
    pipeline = Pipeline(review=("one", "two"), quorum=2, test=())
    world = JobWorld(spec(pipeline=pipeline, accept=AcceptSpec(arbiter="human")))
    world.imports("a.py")
    world.writes(world.one(EditWork))
    world.votes(approved=True)
    world.votes(approved=False)
    (update,) = read(world)
    assert update["kind"] == "vote"
    send(world, update["replies"][0])
    world.ends(JobStatus.SUCCEEDED)
    assert read(world)[-1]["goals"][0]["id"] == update["goal_id"]


def test_a_conflict_is_given_up_by_a_reply():
    world = JobWorld(spec(pipeline=EDITS_ONLY, strategies=(Strategy.HUMAN,)))
    world.imports("a.py")
    world.send_back(task := world.waiting()[0])
    (update,) = read(world)
    assert update["kind"] == "conflict"
    send(world, update["replies"][0])
    world.answer_voids()
    assert world.state.tasks[task.task_id].status is TaskStatus.CANCELLED


def test_a_pilot_is_approved_by_a_reply():
    world = CampaignWorld(problems_in(6, 20), pilot=1)
    world.serve()
    world.fixes(world.agents[0])
    world.serve()
    (update,) = read(world)
    assert update["kind"] == "pilot"
    send(world, update["replies"][0])
    world.serve()
    assert world.agents


def test_cancel_without_a_task_ends_the_job_and_may_be_repeated():
    world = with_goals("ab")
    cancel = {"command": "cancel", "job_id": JOB, "by": "ci", "text": "closed"}
    for unset in ("", None):  # a variable that a script has not set must not cancel everything
        with pytest.raises(BadInput, match="task_id"):
            send(world, cancel | {"task_id": unset})
    send(world, cancel)
    world.answer_voids()
    world.ends(JobStatus.CANCELLED, "cancelled by ci: closed")
    send(world, cancel)
    _, *answers = read(world, TOPICS.submission_answers)
    assert [sorted(answer) for answer in answers] == [["job_id", "offset", "partition"]] * 2


def test_a_job_that_has_ended_otherwise_refuses_to_be_cancelled():
    world = with_goals("a")
    world.answer(world.waiting()[0], result=Worked())
    world.ends(JobStatus.SUCCEEDED)
    send(world, {"command": "cancel", "job_id": JOB})
    assert read(world, TOPICS.submission_answers)[-1]["reason"] == "the job has ended"


def ended_with(ci):
    world = with_goals(["a"], b"ticket", pull_request=PullRequestSpec(ci=ci))
    world.say(JobFinished(status=JobStatus.SUCCEEDED, reason=""))
    return world


@pytest.mark.parametrize(
    ("ci", "states"), [(CiSpec(), ["waiting_for_ci", "needs_person", "green", "merged"]), (None, [])]
)
def test_only_who_has_asked_for_ci_hears_each_state_of_the_pull_request_once(ci, states):
    world = ended_with(ci)
    stages = map(PullStage, ["unknown", "ci", "fix", "person", "review", "merge", "merged"])
    facts = [
        PullReported(report=PullReport(number=number, stage=stage, is_green=number > 4))
        for number, stage in enumerate(stages, 1)
    ]
    world.say(*facts, *facts)
    ended, *later = read(world)
    assert ended["event"] == "ended"
    assert [update["state"] for update in later] == states
    assert {output.key for output in written(world)} == {"ticket"}


@pytest.mark.parametrize(("stage", "heard"), [(PullStage.PERSON, ["a", "b"]), (PullStage.CI, ["a"])])
def test_another_reason_is_announced_only_if_it_needs_a_person(stage, heard):
    world = ended_with(CiSpec())
    for number, detail in enumerate("aab", 1):
        world.say(PullReported(report=PullReport(number=number, stage=stage, detail=detail)))
    assert [update["detail"] for update in read(world)[1:]] == heard


def test_a_submitter_cancels_the_upkeep_after_the_end_of_its_job():
    world = ended_with(CiSpec())
    assert PullRecord([pull_job_of(world.state)]).upkeep
    send(world, {"command": "cancel", "job_id": JOB, "by": "ann"})
    assert PullRecord([pull_job_of(world.state)]).upkeep is None


def test_each_change_of_a_plan_is_reported_once_and_alike_after_a_crash():
    world = given_up()
    world.ends(JobStatus.PARTIAL)
    updates = read(world)
    steps = [
        (one["event"], *(one["step"][key] for key in ("id", "state") if "step" in one)) for one in updates
    ]
    assert steps == [
        ("step_planned", "a", "running"),
        ("step_planned", "b", "running"),
        ("step_ended", "b", "failed"),
        ("revision",),
        ("step_ended", "b", "withdrawn"),
        ("step_planned", "c", "running"),
        ("step_ended", "a", "done"),
        ("step_ended", "c", "done"),
        ("verdict",),
        ("ended",),
    ]
    assert (updates[2]["step"]["detail"], updates[3]["revision"]["reason"]) == ("it has crashed", "my reason")
    assert (updates[-2]["verdict"]["missing"], updates[-1]["goal_count"]) == ("no refunds", 2)
    assert len({one["id"] for one in updates}) == len(updates)
    assert read(world) == updates


def test_a_step_that_is_rewritten_or_ends_again_gets_another_update():
    world = planned(step("a"), step("b"), step("c", "b"), max_rounds=1)
    world.fails("b")
    world.revises(replace(step("c", "b"), goal="Other"), messages={"b": "Again"})
    world.fails("b")
    updates = [one for one in read(world) if one.get("step", {}).get("id") == "c"]
    assert [one["event"] for one in updates] == ["step_planned", "step_ended"] * 2
    assert len({one["id"] for one in updates}) == 4
