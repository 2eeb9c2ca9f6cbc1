"""The real agents call their vendor themselves, as with a subscription, and their budget stops them."""

import threading
from dataclasses import replace

import pytest

from tests.support.agents.coding_agents import PLACEHOLDER, installed_agents
from tests.support.models.agent_model import call_shell, prompts_in, results
from tests.support.models.llm_server import ModelServer
from tests.support.models.llm_shapes import Said, ToolCall
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.agents

ROLES = """
[roles.claude-code]
options = {{ argv = ["{agents}/claude"], key = "$CLAUDE_CODE_OAUTH_TOKEN", base_url = "{url}" }}
[roles.codex]
model = "gpt-6.3-astra"
[roles.codex.options]
argv = [
    "{agents}/codex", "-c", "model_provider=own",
    "-c", 'model_providers.own={{name="own", base_url="{url}/v1", env_key="CODEX_ACCESS_TOKEN"}}',
]
key = "$CODEX_ACCESS_TOKEN"
base_url = "{url}/v1"
price_in = 0
price_out = 10
"""
CALL_USD = 0.25
USAGE = (100, 0, 25_000)
"""The tokens of a call that costs `CALL_USD`."""


@pytest.fixture(scope="module")
def shared(redis_server, tmp_path_factory):
    environment = {
        "HOME": str(tmp_path_factory.mktemp("home")),
        "CONVOY_OWN_MACHINE": "true",
        **dict.fromkeys(("CLAUDE_CODE_OAUTH_TOKEN", "CODEX_ACCESS_TOKEN"), PLACEHOLDER),
        **dict.fromkeys(("CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
    }
    with ModelServer(key=PLACEHOLDER) as server:
        roles = ROLES.format(agents=installed_agents(), url=server.url)
        directory = tmp_path_factory.mktemp("fleet")
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, "claude-code", "codex")
            yield fleet, server


@pytest.fixture
def place(shared, tmp_path):
    fleet, server = shared
    server.asked.clear()
    return Place(fleet, server, tmp_path)


class Paying:
    """A model whose calls cost money. After some `calls`, it holds its reply until the job has ended."""

    def __init__(self, answer, calls, usage=USAGE):
        self._answer = answer
        self._calls = calls
        self._usage = usage
        self.answered = 0
        self.release = threading.Event()

    def __call__(self, asked):
        if self.answered == self._calls and self.release.wait(WAIT_SECONDS):
            return "Too late."
        self.answered += 1
        return replace(self._answer(asked), usage=self._usage, model=asked.body["model"])


def endless(asked):
    return call_shell(asked, f"echo {results(asked)} >> work.txt")


def delegating(asked):
    """The main agent only starts a subagent, and waits for it."""
    if "Delegate" not in prompts_in(asked):
        return endless(asked)
    if results(asked):
        return call_shell(asked, "sleep 600")
    if asked.api == "messages":
        return Said("", call=ToolCall("Agent", {"description": "Work", "prompt": "Work on"}))
    arguments = {"task_name": "work", "message": "Work on", "fork_turns": "none"}
    return Said("", call=ToolCall("spawn_agent", arguments, namespace="collaboration"))


@pytest.mark.parametrize(("role", "model"), [("claude-code", "claude-sonnet-"), ("codex", "gpt-6.3-astra")])
def test_the_calls_of_a_subagent_use_up_the_budget_and_a_retry_pays_only_its_own(place, role, model):
    place.server.model = Paying(delegating, calls=6)
    job = place.job({"role": role, "goal": "Delegate"}, budget=1.4)
    done = place.fleet.convoy("run", place.fleet.job_file(job))
    place.server.model.release.set()
    shown = " ".join(done.out.split())
    assert "the budget is used up" in shown, done
    assert f"model {model}" in shown
    assert "spent $1.50 of $1.40, in 6 calls" in shown

    place.server.asked.clear()

    def finishing(asked):
        return call_shell(asked, "touch done") if len(place.server.asked) == 1 else Said("Done.")

    place.server.model = Paying(finishing, calls=5)
    job_id = shown.partition("convoy retry ")[2].split()[0]
    again = place.fleet.convoy("retry", job_id, "-o", "json").good().json()
    assert again["spent"]["usd"] == pytest.approx(CALL_USD * len(place.server.asked), rel=0.01)


def test_a_job_without_a_budget_names_the_default_at_its_start_and_its_stop(place):
    place.server.model = Paying(endless, calls=2, usage=(100, 0, 1_100_000))
    done = place.fleet.convoy("run", place.fleet.job_file(place.job({"role": "claude-code", "goal": "Work"})))
    place.server.model.release.set()
    assert "the job has the default budget of $20.00" in done.err
    assert "the default budget is used up" in " ".join(done.out.split())


def test_the_questions_and_alerts_of_codex_become_caveats(place):
    question = {"questions": [{"title": "Which database?"}]}
    calls = [
        ToolCall("request_user_input_async", question),
        ToolCall("send_message_to_user_async", {"message": "A key is in the repository"}),
    ]

    def model(asked):
        if (step := results(asked)) < len(calls):
            return Said("", call=calls[step])
        return call_shell(asked, "touch new") if step == len(calls) else Said("Done.")

    place.server.model = model
    job = place.job({"role": "codex", "goal": "Work"})
    done = place.fleet.convoy("run", place.fleet.job_file(job)).good()
    assert "2 caveats" in done.out
    assert "Which database?" in done.out
    assert "A key is in the repository" in done.out
