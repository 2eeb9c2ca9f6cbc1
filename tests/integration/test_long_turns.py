"""A long turn of a real coding agent: it survives a power failure, and is stopped if it is a loop."""

from functools import partial

import pytest

from codeconvoy.orchestrator.views.drafts import read_draft
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.workers.coding.turns.activities import RedisActivities
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import Held, editor, perform, prompts_in, results
from tests.support.models.llm_server import ModelServer
from tests.support.models.llm_shapes import Said
from tests.support.processes.agent_jobs import FILES, KEY, Place
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix, until
from tests.support.servers.services import erase_prefix

pytestmark = pytest.mark.agents

ROLES = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ argv = ["{agents}/claude"], base_url = "{url}", price_in = 3, price_out = 15 }}
[roles.codex]
model = "gpt-5.4"
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
"""
AGENTS = ("claude-code", "codex")
NOTICE = "You have repeated the same"


@pytest.fixture(scope="module")
def shared(kafka, redis_server, tmp_path_factory):
    prefix = unique_prefix()
    directory = tmp_path_factory.mktemp("turns")
    with ModelServer(model=editor, key=KEY) as server:
        roles = ROLES.format(agents=installed_agents(), url=server.url)
        keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
        with ProcessFleet(kafka, redis_server, prefix, directory, roles=roles, environment=keys) as fleet:
            fleet.share(*CORE, *AGENTS)
            yield fleet, server, partial(erase_prefix, redis_server, prefix)
    erase_prefix(redis_server, prefix)


@pytest.fixture
def place(shared, tmp_path):
    return Place(*shared[:2], tmp_path)


def authors(job):
    return [job.tasks[unit.authors[0]] for unit in job.units.values()]


def test_a_loop_is_stopped_after_a_notice_with_its_draft_and_in_one_round(place):
    fleet = place.fleet
    begun = len(place.server.asked)
    cycle = "RUN date; git status --short\nRUN cat notes.txt\n"
    place.server.model = lambda asked: perform(asked, "RUN echo kept > kept.txt\n" + cycle * 100)
    job = fleet.ended(fleet.submit(place.job(*({"role": role, "goal": role} for role in AGENTS))))
    for state in authors(job):
        assert (state.status, state.task.round) == (TaskStatus.FAILED, 1)
        assert "stopped in a loop" in state.reason
        assert "same 2 tool calls" in state.reason
        draft, _ = fleet.ask(partial(read_draft, state=state))
        assert [edit.path for edit in draft.edits] == ["kept.txt"]
    told = {asked.api for asked in place.server.asked[begun:] if NOTICE in str(asked.body)}
    assert told == {"messages", "responses"}


def test_an_agent_that_heeds_the_notice_or_polls_a_build_finishes(place):
    def model(asked):
        if "Poll" in prompts_in(asked):
            assert NOTICE not in str(asked.body)
            return editor(asked)
        if NOTICE in str(asked.body):
            return Said("Done.")
        return perform(asked, f"RUN echo > {asked.api}\n" + "RUN cat notes.txt\n" * 200)

    place.server.model = model
    polls = "RUN sleep 0.3; cat notes.txt\n" * 15
    tasks = [{"role": role, "goal": f"Poll\n{polls}RUN echo > {role}"} for role in AGENTS]
    tasks += [{"role": role, "goal": "Look"} for role in AGENTS]
    assert place.run(*tasks, max_rounds=1).keys() - FILES.keys() == {*AGENTS, "messages", "responses"}


def test_diff_shows_the_edits_of_a_running_agent_long_before_a_checkpoint_is_due(place):
    fleet = place.fleet
    held = Held(lambda asked: results(asked) == 1)
    place.server.model = held
    job_id = fleet.submit(place.job({"role": "claude-code", "goal": "RUN echo fresh > now.txt\nRUN true\n"}))
    (state,) = authors(fleet.wait_job(job_id, lambda job: job.units, "it has a task"))
    until(lambda: held.held, "the agent has done a step")
    diff = fleet.convoy("diff", state.task.task_id[:6], "-o", "json").good().json()
    held.release.set()
    assert [("+fresh" in draft["diff"], draft["is_current"]) for draft in diff["drafts"]] == [(True, True)]
    fleet.ended(job_id)
    diff = fleet.convoy("diff", state.task.task_id[:6], "-o", "json").good().json()
    assert (diff["files"], diff["drafts"]) == (["now.txt"], [])


def test_diff_shows_the_edits_of_an_agent_while_its_check_runs(place):
    fleet = place.fleet
    place.server.model = editor
    goal = {"role": "claude-code", "goal": "RUN echo fresh > now.txt\n"}
    job_id = fleet.submit(place.job(goal, check="! test -e now.txt || sleep 600"))
    (state,) = authors(fleet.wait_job(job_id, lambda job: job.units, "it has a task"))
    task_id = state.task.task_id

    async def is_checking(connected):
        activities = await RedisActivities(connected.redis, connected.redis_prefix).read([task_id])
        return any(activity.checks for activity in activities.values())

    until(lambda: fleet.ask(is_checking), "the check runs")
    (draft,) = fleet.convoy("diff", task_id[:6], "-o", "json").good().json()["drafts"]
    fleet.convoy("cancel", job_id).good()
    assert "+fresh" in draft["diff"]
    assert draft["is_current"]


def test_a_turn_continues_from_its_checkpoint_after_a_power_failure(place, shared):
    fleet, server, lose_redis = shared
    first, second = (Held(lambda asked, steps=steps: results(asked) == steps) for steps in (1, 2))
    server.model, begun = first, len(server.asked)
    steps = "".join(f"RUN echo {step} >> ROLE\n" for step in range(3))
    tasks = [{"role": role, "goal": steps.replace("ROLE", role)} for role in AGENTS]
    job_id = fleet.submit(place.job(*tasks, task_deadline_seconds=200, max_rounds=1))
    states = authors(fleet.wait_job(job_id, lambda job: len(job.units) == len(AGENTS), "it has tasks"))

    def have_checkpoints(content, command):
        drafts = [fleet.ask(lambda parts, one=one: parts.records().draft(one.task.task_id)) for one in states]
        return all(
            draft
            and [edit.content for edit in draft.proposal.payload.edits] == [content]
            and draft.session.content.count(command) > 1  # the goal has it once
            for draft in drafts
        )

    until(lambda: len(first.held) == len(AGENTS), "both have done a step")
    until(lambda: have_checkpoints(b"0\n", b"echo 0"), "the whole drafts are stored")
    server.model = second
    first.release.set()
    until(lambda: len(second.held) == len(AGENTS), "both have done two steps")
    until(lambda: have_checkpoints(b"0\n1\n", b"echo 1"), "the deltas are stored")
    fleet["shared"].kill()
    lose_redis()
    second.release.set()
    fleet["shared"].start()
    job = fleet.ended(job_id)
    assert job.status == "succeeded", (job.reason, fleet.logs())
    assert place.files(job.published.branch) == FILES | dict.fromkeys(AGENTS, b"0\n1\n2\n")
    counts = sorted(results(asked) for asked in server.asked[begun:])
    assert counts == [0, 0, 1, 1, 2, 2, 2, 2, 3, 3], "only the requests in flight are repeated"
