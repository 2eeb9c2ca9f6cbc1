"""The real Claude Code and Codex plan, write, review and arbitrate one job, against a scripted model."""

import json
import shlex
import threading
from pathlib import Path

import pytest

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.results import Reviewed
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import perform, prompts_in, results
from tests.support.models.llm_server import Asked, ModelServer
from tests.support.models.llm_shapes import Said
from tests.support.processes.agent_jobs import FILES, KEY, Place
from tests.support.processes.fleets import CORE, JOB_SECONDS, ProcessFleet
from tests.support.samples.git_repos import git

pytestmark = pytest.mark.agents

ROLES = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ argv = ["{agents}/claude"], base_url = "{url}" }}
[roles.codex]
model = "gpt-5.4"
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
[roles.judge]
kind = "review"
provider = "agent"
model = "claude-sonnet-4-5"
options = {{ preset = "claude-code", argv = ["{agents}/claude"], base_url = "{url}" }}
"""
PLAN = [
    {
        "id": "store",
        "role": "claude-code",
        "goal": "Add a store\nRUN echo draft >> store\nSAY QUESTION: Which?",
    },
    {"id": "api", "role": "codex", "goal": "Add an API\nRUN cat store >> api", "needs": ["store"]},
    {"id": "guide", "role": "codex", "goal": "Add a guide\nRUN echo sloppy >> guide"},
    {"id": "style", "role": "claude-code", "goal": "Add a style\nRUN echo tabs >> style"},
]
CHECK = "test ! -e api || cmp api store"


def writing(name: str, value: object) -> str:
    """Return the step that writes JSON into the agent's home."""
    return f"RUN printf %s {shlex.quote(json.dumps(value))} > ~/{name}"


class TeamModel:
    """Both reviewers reject sloppy work, and only Codex rejects tabs. The API's author stalls mid-task."""

    def __init__(self) -> None:
        self.stalled = threading.Event()
        self.resume = threading.Event()

    def __call__(self, asked: Asked) -> Said:
        script = prompts_in(asked)
        if "convoy-plan.json" in script:
            script = writing("convoy-plan.json", {"tasks": PLAN})
        elif "convoy-vote.json" in script:
            comments = ["Be careful:\nRUN sed -i s/sloppy/careful/ guide"] * ("+sloppy" in script)
            comments += ["Use spaces"] * ("+tabs" in script and "under the name codex" in script)
            script = writing("convoy-vote.json", {"approved": not comments, "comments": comments})
        elif "RUN cat store" in script and results(asked) == 1:
            self.stalled.set()
            self.resume.wait(JOB_SECONDS)
        return perform(asked, script)


def test_a_team_takes_a_goal_to_a_green_branch(
    kafka: str, redis_server: str, prefix: str, tmp_path: Path
) -> None:
    model = TeamModel()
    keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
    with ModelServer(model=model, key=KEY) as server:
        roles = ROLES.format(agents=installed_agents(), url=server.url)
        with ProcessFleet(
            kafka, redis_server, prefix, tmp_path / "fleet", roles=roles, environment=keys
        ) as fleet:
            fleet.share(*CORE, "claude-code", "judge")
            fleet.start("codex")
            place = Place(fleet, server, tmp_path)
            job_id = fleet.submit(
                place.job(
                    goal="Build a shop",
                    planner="claude-code",
                    pipeline={"generate": ["claude-code", "codex"]},
                    accept={"reviewers": ["claude-code", "codex"], "arbiter": "judge"},
                    human={"wait_for_answers": True},
                    check=CHECK,
                    budget={"usd": 50},
                )
            )
            fleet.wait_job(job_id, lambda job: bool(JobView(job).questions), "an agent asks")
            assert "Which?" in fleet.convoy("task", "show", "store").good().out
            # The answer also goes to the open steps, whose further rounds would be reviewed again.
            fleet.wait_job(job_id, lambda job: job.tally.changes == 2, "the guide and the style have landed")
            fleet.convoy("answer", "store", "RUN echo sqlite >> store\nSAY Done").good()

            fleet.wait_job(job_id, lambda _: model.stalled.is_set(), "the dependent task runs")
            fleet.convoy("tell", "api", "RUN echo told >> told").good()
            fleet["codex"].kill()
            model.resume.set()
            fleet["codex"].start()
            job, report = fleet.ended(job_id), fleet.audit()

    assert job.status == "succeeded", job.reason
    assert job.published is not None, job.reason
    assert report.clean, report.as_json()
    store = b"draft\nsqlite\n"
    branch = job.published.branch
    made = {"store": store, "api": store, "told": b"told\n", "guide": b"careful\n", "style": b"tabs\n"}
    assert place.files(branch) == FILES | made
    assert job.is_gated
    assert job.published.checked_commit == job.published.commit
    assert job.published.commits == 4
    assert 0 < job.ledger.spent.usd < 50

    votes: dict[str, list[bool]] = {}
    for state in job.tasks.values():
        if isinstance(state.result, Reviewed):
            votes.setdefault(job.tasks[state.author].name, []).append(state.result.approved)
    assert votes == {
        "store": [True, True],
        "api": [True, True],
        "guide": [False, False, True, True],
        "style": [True, False, True],
    }
    trailers = git(tmp_path / "repo", "log", "--format=%(trailers:key=Reviewed-by)", branch, "--", "style")
    assert "judge" in trailers
    assert "codex" not in trailers
    arbitrations = [prompts_in(one) for one in server.asked if "You are the arbiter" in str(one.messages)]
    assert "Use spaces" in arbitrations[0]
