"""Runs the commands that have `-o json`, and compares their output with docs/reference/json.md."""

import json

import pytest
from confluent_kafka import Producer

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from tests.record.released_fleet import ENVIRONMENT, KEY, TEXT, conflict, model, model_roles
from tests.reference.json_keys import OUTPUTS
from tests.reference.json_output import output_differences
from tests.support.models.llm_server import ModelServer
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import CORE, Done, ProcessFleet, until
from tests.support.samples.git_repos import repository

COMMANDS = {command for commands, _, _ in OUTPUTS for command in commands}
NEEDS_A_FORGE = {"pr fix", "pr merge", "pr close"}
"""test_pull_requests.py and test_group_journeys.py compare these. The last two print the same table."""
SCRIPT = """vote() { printf '{"approved": %%s, "comments": ["so"]}' "$1" > ~/convoy-vote.json; }
eval "$(sed -n 's/^%s: //p' | tail -1)"
"""
AGENTS = ("author", "first", "second")
"""Scripted coding agents. Each runs the last line of its message that begins with its name."""
FILES = {
    "merged.py": TEXT,
    "disputed.py": TEXT,
    "a.txt": b"old\n",
    "b.txt": b"old\n",
    ".gitignore": b"lib/\n",
}


class Session:
    """Runs commands in a repository, and collects how their output differs from the page."""

    def __init__(self, fleet):
        self.fleet = fleet
        self.repo = repository(fleet.directory / "shop", FILES)
        self.compared = set()
        self.differences = []

    def ask(self, command, *arguments):
        """Return the last line that a command prints."""
        words = (*command.split(), *arguments, "-o", "json")
        ended = Command(self.repo, words, self.fleet.environment).end()
        assert ended.stdout, (words, ended.stderr, self.fleet.logs())
        for line in ended.stdout.splitlines():
            self.differences += output_differences(command, json.loads(line))
        self.compared.add(command)
        return Done(ended.returncode, ended.stdout, ended.stderr).json()

    def job_file(self, *tasks, **fields):
        stages = {"generate": [], "review": [], "test": []}
        return self.fleet.job_file(
            {"repository": str(self.repo), "tasks": tasks, "pipeline": stages} | fields
        )

    def wait_for(self, job_id, key):
        """Return the first item of a list in a job, once it has one."""
        self.fleet.wait_job(job_id, lambda job: getattr(JobView(job), key), f"the job has {key}")
        return next(job[key][0] for job in self.ask("jobs") if job["job_id"] == job_id)


@pytest.fixture
def session(kafka, redis_url, prefix, tmp_path):
    with ModelServer(model=model, key=KEY) as server:
        roles = model_roles(server.url)
        for name in AGENTS:
            argv = json.dumps(["sh", "-c", SCRIPT % name])
            roles += f'[roles.{name}]\nkind = "edit"\nprovider = "agent"\noptions.argv = {argv}\n'
        # `convoy doctor` queries the server of every coding agent that is installed.
        servers = {f"{api}_BASE_URL": server.url for api in ("OPENAI", "ANTHROPIC", "GOOGLE_GEMINI")}
        environment = ENVIRONMENT | servers
        with ProcessFleet(kafka, redis_url, prefix, tmp_path, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, *AGENTS, "left", "right", "reviewer", "tester")
            yield Session(fleet)


def goal(script, *lines):
    return {"role": "author", "goal": "\n".join(("A goal", f"author: {script}", *lines))}


def test_every_command_prints_what_the_page_describes(session):
    for play in (results, requests, conflicts, campaign, operations):
        play(session)
    assert sorted(set(session.differences)) == []
    assert session.compared == COMMANDS - NEEDS_A_FORGE


def results(session):
    ask = session.ask
    lands = goal("mkdir -p lib; echo 'x = 1' > lib/x.py; echo 'import lib.x' > new.py")
    tasks = (lands, goal("echo 'ANSWER: yes'"), goal("echo half > draft.txt; exit 1"))
    file = session.job_file(*tasks, prepare="echo ready", check="echo fine", max_rounds=1)
    ask("submit", file, "--dry-run")
    job = ask("run", file)
    assert job["answers"], job
    assert job["troubles"], job
    assert job["ignored_files"], job
    [failed] = ask("tasks", "--state", "failed")
    for options in ((), ("--diff",), ("--follow",)):
        ask("task show", failed["task_id"], *options)
    for command in ("status", "output", "diff", "open", "publish", "apply", "undo", "jobs", "retry"):
        ask(command)
    ask("update")
    ask("task rescue", ask("tasks", "--state", "failed")[0]["task_id"])
    plan = json.dumps({"tasks": [{"id": "only", "goal": "A step"}]})
    ask("plan", "--agent", "author", goal(f"echo '{plan}' > ~/convoy-plan.json")["goal"])


def requests(session):
    ask = session.ask
    disputed = goal("date +%N > disputed.txt", "first: vote true", "second: vote false")
    accept = {"reviewers": ["first", "second"], "arbiter": "human"}
    file = session.job_file(disputed, accept=accept, workspace="votes")
    job_id = ask("submit", file)["job_id"]
    decision = session.wait_for(job_id, "decisions")
    ask("reject", decision["task_id"], "Try again")
    session.fleet.wait_job(
        job_id,
        lambda job: any(one.rejection for one in JobView(job).decisions),
        "the next version is disputed",
    )
    assert session.wait_for(job_id, "decisions")["rejection"]
    ask("approve")
    assert ask("watch")["status"] == "succeeded"
    assert ask("why", "disputed.txt:1", "--workspace", "votes")["votes"]

    asks = goal("echo 'QUESTION: Which?'")
    file = session.job_file(asks, asks.copy(), human={"wait_for_answers": True})
    job_id = ask("run", file, "--detach")["job_id"]
    task_id = session.wait_for(job_id, "questions")["task_id"]
    assert ask("task show", task_id)["question"]
    ask("answer", task_id, "The first")
    ask("tell", job_id, "Be brief")
    assert ask("tasks")
    ask("cancel", task_id)
    ask("cancel", job_id)


def conflicts(session):
    ask = session.ask
    fields = {"goal": "Edit", "workspace": "conflicts", "budget": {"usd": 5}}
    stages = {"generate": [], "review": ["reviewer"], "test": ["tester"]}
    ask("run", session.job_file(*conflict("merged.py", "third"), pipeline=stages, **fields))
    why = ask("why", "merged.py:1", "--prompt", "--workspace", "conflicts")
    assert why["calls"], why
    assert why["reviews"], why
    assert why["tests"], why
    ask("submit", session.job_file(*conflict("disputed.py"), strategies=["three_way", "human"], **fields))
    until(lambda: ask("conflicts list"), session.fleet.logs)
    ask("conflicts show")
    ask("conflicts resolve", "--take", "theirs")
    ask("watch")
    for path in ("merged.py", "disputed.py"):
        ask("log", path, "--workspace", "conflicts")
    ask("state", "merged.py", "--workspace", "conflicts")


def campaign(session):
    ask = session.ask
    fixes_one = goal("sed -i s/old/new/ a.txt")["goal"]
    fields = {"until": "git grep -n old -- '*.txt'", "pipeline": {"generate": ["author"]}, "max_rounds": 1}
    file = session.job_file(goal=fixes_one, workspace="campaign", **fields)
    assert ask("run", file, "--dry-run")["tasks"]
    assert ask("run", file)["campaign"]["resisted"]


def operations(session):
    ask = session.ask
    fleet = session.fleet
    producer = Producer({"bootstrap.servers": fleet.environment["CONVOY_KAFKA"]})
    producer.produce(f"{fleet.prefix}.tasks.left", b"no task", b"garbage")
    producer.flush()
    [letter] = until(lambda: ask("dlq list"), fleet.logs)
    ask("dlq show", letter["id"])
    for command in ("audit", "doctor", "roles", "acl", "rebuild", "migrate"):
        ask(command)
    ask("clean", "--dry-run")
    ask("prune", "--older-than", "0s", "--dry-run")
    ask("forget", "votes", "--yes")
