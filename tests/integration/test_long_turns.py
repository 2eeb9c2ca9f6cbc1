"""A long turn of a real coding agent: it survives a power failure."""

import pytest

from tests.support.agents.agent_roles import KEYS, REAL_ROLES, real_roles
from tests.support.models.agent_model import Held, editor, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import FILES, KEY, Place, authors
from tests.support.processes.fleets import CORE, ProcessFleet, until
from tests.support.servers.services import erase_prefix

pytestmark = pytest.mark.agents


@pytest.fixture
def place(kafka, redis_url, prefix, tmp_path):
    with ModelServer(model=editor, key=KEY) as server:
        roles = real_roles(server.url)
        with ProcessFleet(
            kafka, redis_url, prefix, tmp_path / "fleet", roles=roles, environment=KEYS
        ) as fleet:
            fleet.share(*CORE, *REAL_ROLES)
            yield Place(fleet, server, tmp_path)


def test_a_turn_continues_from_its_checkpoint_after_a_power_failure(place, redis_url):
    fleet = place.fleet
    server = place.server
    first, second = (Held(lambda asked, steps=steps: results(asked) == steps) for steps in (1, 2))
    server.model = first
    steps = "".join(f"RUN echo {step} >> ROLE\n" for step in range(3))
    tasks = [{"role": role, "goal": steps.replace("ROLE", role)} for role in REAL_ROLES]
    job_id = fleet.submit(place.job(*tasks, task_deadline_seconds=200, max_rounds=1))
    states = authors(fleet.wait_job(job_id, lambda job: len(job.units) == len(REAL_ROLES), "it has tasks"))

    def have_checkpoints(content, command):
        drafts = [fleet.ask(lambda parts, one=one: parts.records().draft(one.task.task_id)) for one in states]
        return all(
            draft
            and [edit.content for edit in draft.proposal.payload.edits] == [content]
            and draft.session.content.count(command) > 1  # the goal has it once
            for draft in drafts
        )

    until(lambda: len(first.held) == len(REAL_ROLES), "both have done a step")
    until(lambda: have_checkpoints(b"0\n", b"echo 0"), "the whole drafts are stored")
    server.model = second
    first.release.set()
    until(lambda: len(second.held) == len(REAL_ROLES), "both have done two steps")
    until(lambda: have_checkpoints(b"0\n1\n", b"echo 1"), "the deltas are stored")
    fleet["shared"].kill()
    erase_prefix(redis_url, fleet.prefix)
    second.release.set()
    fleet["shared"].start()
    job = fleet.ended(job_id)
    assert job.status == "succeeded", (job.reason, fleet.logs())
    assert place.files(job.published.branch) == FILES | dict.fromkeys(REAL_ROLES, b"0\n1\n2\n")
    counts = sorted(results(asked) for asked in server.asked)
    assert counts == [0, 0, 1, 1, 2, 2, 2, 2, 3, 3], "only the requests in flight are repeated"
