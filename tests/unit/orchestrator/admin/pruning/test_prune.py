"""What `convoy prune` keeps."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import msgspec
import pytest

from codeconvoy.orchestrator.actions.uploads import NO_WORKSPACE
from codeconvoy.orchestrator.admin.operations import forget
from codeconvoy.orchestrator.admin.pruning import completion, prune
from codeconvoy.orchestrator.admin.pruning.holds import hold_of_job
from codeconvoy.orchestrator.admin.pruning.plan import Hold, SubjectKind
from codeconvoy.orchestrator.admin.pruning.survey import Survey
from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group import history
from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.job_facts import CallBegun, CancelRequested
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, Pipeline
from codeconvoy.schemas.proposals import StoredResult, Void
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition
from codeconvoy.workers.tasks.git_work import list_tree
from tests.support.samples.git_repos import git, repository
from tests.support.samples.submitted import submitted
from tests.support.worlds.memory_fleet import MemoryFleet, replacing
from tests.support.worlds.offline_fleet import OfflineFleet

pytestmark = pytest.mark.slow

CALL = CallBegun(call_id="call", task_id="", round=1, worst=Amounts(nano_usd=3))


class PrunedFleet(MemoryFleet):
    """A fleet with one partition, in which all work is old enough."""

    def __init__(self, root):
        super().__init__({"writer": replacing(b"\n", b"more\n")}, root / "cache", Topics(partitions=1))
        self.repo = repository(root / "repo", {"a.txt": b"\n"})

    def spec(self, workspace, **fields):
        pipeline = Pipeline(generate=("writer",), review=(), test=())
        return JobSpec(
            repository=str(self.repo),
            workspace=workspace,
            goal="Add",
            files=("a.txt",),
            pipeline=pipeline,
            **fields,
        )

    async def merge_job(self, name):
        await self.do(name, self.spec(name))
        git(self.repo, "merge", f"convoy/{name}")

    async def survey(self):
        survey = Survey(self.connect(), [topic.name for topic in self.topics.settings(())], self.now() + 1)
        await survey.update()
        return survey


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    monkeypatch.setattr(forget, "SETTLE_SECONDS", 0)  # a write to the bus in memory takes no time
    monkeypatch.setattr(completion, "erase_keys", AsyncMock())  # this fleet has no Redis
    monkeypatch.setattr(OfflineFleet, "prompts", lambda _: AsyncMock())
    return PrunedFleet(tmp_path)


def test_todays_spending_a_shared_listing_and_an_unread_submission_stay(fleet, monkeypatch):
    monkeypatch.setattr(list_tree, "MIN_SHARED_FILES", 1)
    topics = fleet.topics

    async def run():
        async with fleet.running():
            await fleet.merge_job("old")
            await fleet.tell("old", CALL)
            await fleet.do("pending", fleet.spec("pending"))
            monkeypatch.setattr(list_tree, "MAX_LISTING_AGE_MS", -1)
            await fleet.do("late", fleet.spec("late"))
        assert (await fleet.workspaces().view("late")).base.extends is None
        await fleet.write(Outgoing(topics.submissions, "unread", b"{}"))
        return (await fleet.survey()).plan()

    plan = asyncio.run(run())
    cuts = {at.topic: cut for at, cut in plan.cuts.items()}
    assert plan.names(SubjectKind.WORKSPACE) == {"old"}
    assert cuts[topics.jobs].holder.hold is Hold.TODAYS_SPENDING
    assert (cuts[topics.proposals].records, cuts[topics.proposals].holder.hold) == (0, Hold.PENDING_RESULT)
    assert cuts[topics.proposals].held_back > 0
    assert cuts[topics.submissions].records == 0


def test_output_that_no_job_names_goes_with_its_workspace(fleet, monkeypatch):
    monkeypatch.setattr(f"{Survey.__module__}.DAY_MS", 2 * fleet.now())  # this bus dates its records to 1970
    keys = {workspace: ids.derived("output", workspace) for workspace in ("old", "pending", NO_WORKSPACE)}

    async def run():
        async with fleet.running():
            await fleet.merge_job("old")
            await fleet.do("pending", fleet.spec("pending"))
            writer = fleet.connect().writer("gate")
            for workspace, key in keys.items():
                header = writer.of_round(workspace, "", key, 1, Void(reason="output"))
                await writer.store_draft(StoredResult(proposal=header, is_draft=True, output="passed"))
            return (await fleet.survey()).plan()

    holds = {subject.name: holder.hold for subject, holder in asyncio.run(run()).kept.items()}
    assert [holds.get(key) for key in keys.values()] == [None, Hold.PENDING_RESULT, Hold.NEW_ATTACHMENT]


def test_a_job_that_begins_just_before_the_marks_keeps_its_workspace(fleet, monkeypatch):
    open_run = prune._open_run

    async def open_after_job(*arguments):
        monkeypatch.setattr(prune, "_open_run", open_run)
        async with fleet.running():
            await fleet.do("new", fleet.spec("continued"))
        await open_run(*arguments)

    async def run():
        async with fleet.running():
            await fleet.merge_job("old")
            await fleet.merge_job("continued")
        survey = await fleet.survey()
        assert survey.plan().names(SubjectKind.WORKSPACE) == {"old", "continued"}
        monkeypatch.setattr(prune, "_open_run", open_after_job)
        await prune._remove_subjects(survey, survey.plan(), AsyncMock())
        assert await fleet.workspaces().names() == ["continued"]
        assert set(await fleet.jobs().summaries()) == {"continued", "new"}

    asyncio.run(run())


def test_a_group_keeps_its_spending_and_refuses_a_pruned_ticket(fleet, monkeypatch):
    monkeypatch.setattr(history, "RECENT_TICKETS", 1)
    merged = SimpleNamespace(state="merged", is_done=True, is_busy=False, needs_retry=False)
    specs = {name: fleet.spec(name, group=GroupSpec(name="group", usd=5), ticket=name) for name in "xy"}

    async def run():
        async with fleet.running():
            for name, spec in specs.items():
                for fact in (submitted(spec), CALL, CancelRequested(requested_by="ann", drops_target=True)):
                    await fleet.tell(name, fact)
                await fleet.end_of(name)
            for _ in ("totals", "marks"):
                await fleet.settle()
                group = await fleet.jobs().group("", "group")
                for name, fact in history.plan_history(
                    group, {}, dict.fromkeys(group.targets, merged)
                ).items():
                    await fleet.tell(name, fact)

        async def fold_handover(*arguments):
            async with fleet.running():
                await hand_on(*arguments)

        hand_on = forget.hand_on_groups
        monkeypatch.setattr(forget, "hand_on_groups", fold_handover)
        survey = await fleet.survey()
        plan = await prune._remove_subjects(survey, survey.plan(), AsyncMock())
        assert plan.names(SubjectKind.JOB) == {"x"}, plan.kept
        async with fleet.running():
            await fleet.write(Outgoing(fleet.topics.submissions, "again", msgspec.json.encode(specs["x"])))
        group = await fleet.jobs().group("", "group")
        assert (group.spec.usd, group.ledger.total.nano_usd) == (5, 6)
        answers = await fleet.bus.reader().read(TopicPartition(fleet.topics.submission_answers, 0), 0, 99, 1)
        assert [b"convoy prune" in answer.value for answer in answers if answer.key == "again"] == [True]

    asyncio.run(run())


def test_a_job_stays_until_its_pull_request_is_over(fleet):
    async def run():
        async with fleet.running():
            return await fleet.do("job", fleet.spec("w"))

    job = asyncio.run(run())
    for is_over, hold in ((False, Hold.OPEN_PULL_REQUEST), (True, None)):
        pull = PullNotes(link=PullRequestLink(number=7), is_over=is_over)
        assert hold_of_job(msgspec.structs.replace(job, pull=pull), is_pending=False) is hold


@pytest.mark.parametrize(
    ("right", "policy", "reason"),
    [("READ", "delete", "lacks the right Delete"), ("DELETE", "compact", "compacted")],
)
def test_a_topic_that_cannot_be_cut_is_refused(right, policy, reason):
    admin = SimpleNamespace(
        allowed_on_topics=lambda _: {"jobs": frozenset({right})},
        settings=lambda _: {"jobs": {"cleanup.policy": policy}},
    )
    with pytest.raises(BadInput, match=reason):
        prune.check_deletable(admin, ["jobs"])
