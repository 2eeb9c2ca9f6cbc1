"""Canaries in every place where a process holds a secret; then every sink of the fleet is searched for them.

The servers repeat what they are sent, in errors and in replies; a program prints its environment; the
logs are as wordy as they can be. Not one canary is on a topic, in Redis, in a log, a metric, an answer of
the command line or the result in git. A secret of the user's own, in a file, is on the log as part of its
file, and nowhere else: that shows that the search finds what is there.
"""

import json
import re
import subprocess
import sys
import uuid
from base64 import b64encode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from codeconvoy.orchestrator.fleet import fleet as parts
from codeconvoy.orchestrator.views.history.conversations import ModelCall, read_calls
from codeconvoy.schemas.job_facts import RoundAnswered
from codeconvoy.workers.credentials.redact import MARK
from tests.support.models.llm_server import Asked, Fault, ModelServer, status
from tests.support.models.llm_shapes import Said
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix, until
from tests.support.processes.raw_data import raw_records, raw_values
from tests.support.samples.git_repos import repository
from tests.support.servers.ports import CLOSED
from tests.support.servers.services import erase_prefix

ANTHROPIC, OPENAI, WRONG = (f"canary-{name}-{uuid.uuid4().hex}" for name in ("anthropic", "openai", "wrong"))
URL, SASL, TOKEN = (f"canary-{name}-{uuid.uuid4().hex}" for name in ("url", "sasl", "env"))
BASIC = b64encode(f"me:{URL}".encode()).decode()
CANARIES = {
    "anthropic": ANTHROPIC,
    "openai": OPENAI,
    "wrong": WRONG,
    "url": URL,
    "basic": BASIC,
    "sasl": SASL,
    "env": TOKEN,
}
OWN = "ghp_" + uuid.uuid4().hex + "abcd"
"""In a file of the user's own: on the log as part of the file, in no copy of a prompt."""
CONTENT = f'"""A module."""\n\nGITHUB = "{OWN}"\n'
ROLES = """
[roles.editor]
kind = "edit"
provider = "anthropic"
model = "claude-test"
options = {{ base_url = "http://me:{password}@{anthropic}" }}
[roles.critic]
kind = "review"
provider = "openai"
model = "gpt-test"
options = {{ base_url = "http://{openai}/v1", api = "chat" }}
[roles.refused]
kind = "edit"
provider = "openai"
model = "gpt-test"
options = {{ base_url = "http://{openai}/v1", key = "wrong", check_at_start = false }}
[roles.blamed]
kind = "edit"
provider = "openai"
model = "gpt-test"
options = {{ base_url = "http://{openai}/v1", api = "responses" }}
[roles.chatty]
kind = "edit"
provider = "command"
options = {{ argv = ["{python}", "-c", "import os, sys; sys.exit(str(dict(os.environ)))"] }}
[roles.sloppy]
kind = "edit"
provider = "openai"
model = "gpt-test"
options = {{ base_url = "ftp://me:{password}@{openai}/v1" }}
"""
WORKSPACE = "secrets"
FILES = {"editor": "a.py", "refused": "b.py", "blamed": "c.py", "chatty": "d.py"}
MODELS = ("editor", "critic", "refused", "blamed", "chatty")


def leaky(asked: Asked) -> str | Said | Fault:
    """A model whose server tells everything it knows."""
    known = " ".join((ANTHROPIC, OPENAI, URL, *asked.headers.values()))
    if '"approved"' in json.dumps(asked.body):
        return json.dumps({"approved": True, "comments": [known]})
    path, text = next(iter(asked.files.items()))
    if path == FILES["blamed"]:
        return status(400, message=known, type="invalid_request_error")
    changed = text.replace("A module", f"A module, by {known}")
    return f"SUMMARY: I know {known}\n{path}\n<<<<<<< WHOLE\n{changed}\n>>>>>>> WHOLE\n"


@dataclass(frozen=True)
class Ran:
    """What a fleet left behind."""

    fleet: ProcessFleet
    job: Mapping[str, Any]
    repo: Path
    kafka: str
    redis_url: str


@pytest.fixture(scope="module")
def ran(kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ran]:
    directory = tmp_path_factory.mktemp("secrets")
    prefix = unique_prefix()
    environment = {
        "ANTHROPIC_API_KEY": ANTHROPIC,
        "OPENAI_API_KEY": OPENAI,
        "WRONG_API_KEY": WRONG,
        "SOME_SERVICE_TOKEN": TOKEN,
        "CONVOY_LOG_LEVEL": "debug",
        "CONVOY_KAFKA_OPTIONS": json.dumps({"sasl.password": SASL}),
    }
    repo = repository(directory / "repo", {path: CONTENT.encode() for path in FILES.values()})
    with (
        ModelServer(
            model=leaky, key=f"Basic {BASIC}"
        ) as anthropic,  # a URL with a password goes before a key
        ModelServer(model=leaky, key=OPENAI) as openai,
    ):
        hosts = {"anthropic": anthropic.url, "openai": openai.url}
        addresses = {name: url.removeprefix("http://") for name, url in hosts.items()}
        roles = ROLES.format(password=URL, python=sys.executable, **addresses)
        with ProcessFleet(
            kafka, redis_server, prefix, directory, roles=roles, environment=environment
        ) as fleet:
            fleet.share(*CORE, *MODELS)
            job = {
                "repository": str(repo),
                "workspace": WORKSPACE,
                "goal": "improve it",
                "tasks": [{"role": role, "path": path} for role, path in FILES.items()],
                "pipeline": {"generate": [], "review": ["critic"], "test": []},
                "max_rounds": 1,
            }
            yield Ran(fleet, fleet.run_job(job), repo, kafka, redis_server)
    erase_prefix(redis_server, prefix)


def leaks(where: str, text: str | bytes) -> list[str]:
    """Which canaries are in a text."""
    raw = text.encode() if isinstance(text, str) else text
    return [f"{name} in {where}" for name, canary in CANARIES.items() if canary.encode() in raw]


def test_no_record_on_any_topic_holds_a_secret(ran: Ran) -> None:
    topics = set[str]()
    own = set[str]()
    found = list[str]()
    for topic, part in raw_records(ran.kafka, ran.fleet.prefix):
        topics.add(topic)
        found += leaks(topic, part)
        if OWN.encode() in part:
            own.add(topic)
    assert found == []
    assert {"events", "jobs", "tasks.editor"} <= topics
    assert own <= {"proposals", "results"}, "a secret of the user's own is in files"
    assert "proposals" in own, "a secret of the user's own is in files"


def test_nothing_in_redis_holds_a_secret(ran: Ran) -> None:
    fleet = ran.fleet
    until(lambda: len(kept_calls(ran)) >= len(FILES), "the calls of the tasks are kept")
    kinds = set[str]()
    found = list[str]()
    own = list[str]()
    for key, part in raw_values(ran.redis_url, ran.fleet.prefix):
        kind = re.sub(rf"^\{{{fleet.prefix}:([^:}}.]+).*", r"\1", key)  # without a state's version
        kinds.add(kind)
        found += leaks(key, part)
        own += [key] if kind == "kept" and OWN.encode() in part else []
    assert found == []
    assert {"kept", "reply", "breaker", "workspaces", "jobs"} <= kinds, kinds
    assert own == [], "a copy of a prompt holds none of the user's either"


def tasks_of(ran: Ran) -> list[str]:
    """The tasks of the job that went to its agents."""
    state = ran.fleet.job(ran.job["job_id"])
    assert state is not None
    return [task_id for task_id, each in state.tasks.items() if each.task.role in MODELS]


def kept_calls(ran: Ran) -> list[ModelCall]:
    """What is kept of the calls of all tasks."""
    tasks = tasks_of(ran)

    async def look(fleet: parts.Fleet) -> list[ModelCall]:
        return [one for task in tasks for one in await read_calls(fleet.prompts(), WORKSPACE, task)]

    return ran.fleet.ask(look)


def test_no_log_and_no_metric_holds_a_secret(ran: Ran) -> None:
    found = []
    seen = 0
    for log in sorted(ran.fleet.directory.glob("*.log")):
        text = log.read_text(errors="replace")
        found += leaks(log.name, text)
        seen += "DEBUG" in text
    assert found == []
    assert seen == 1, "it is as wordy as can be"
    for name, member in ran.fleet.members.items():
        for path in ("metrics", "healthz"):
            assert leaks(f"{path} of {name}", member.read(path)) == []


def test_no_answer_of_the_command_line_holds_a_secret(ran: Ran) -> None:
    commands = [
        ("doctor", "-o", "json"),
        ("roles", "-o", "json"),
        ("watch", ran.job["job_id"], "-o", "json"),
        ("why", "a.py:1", "--prompt"),
        ("log", "a.py", "-o", "json"),
        ("state", "a.py"),
        ("dlq", "list", "-o", "json"),
        *(("task", "show", task, "--prompts") for task in tasks_of(ran)),
    ]
    said = ""
    for command, done in zip(commands, ran.fleet.together(*commands), strict=True):
        assert done.status in (0, 1), (command, done)
        assert leaks(" ".join(command), done.out + done.err) == []
        said += done.out
    assert f"I know {MARK}" in said
    assert f"ftp://me:{MARK}@" in said
    broken = ran.fleet.convoy("jobs", CONVOY_REDIS=f"redis://:{URL}@{CLOSED}/0")
    assert broken.status == 3
    assert leaks("an error", broken.out + broken.err) == []


def test_the_result_and_what_is_told_of_failures_hold_a_mark_where_the_secrets_were(ran: Ran) -> None:
    assert ran.job["status"] == "partial", ran.job
    log = subprocess.run(
        ["git", "-C", ran.repo, "log", "-p", "--format=%B", f"HEAD..{ran.job['branch']}"],
        capture_output=True,
        check=True,
        text=True,
    ).stdout
    assert leaks("the branch", log) == []
    assert f'+"""A module, by {MARK}' in log
    assert f"I know {MARK}" in log
    facts = [fact.payload for fact in ran.fleet.facts(ran.job["job_id"])]
    failed = [fact.answer.reason for fact in facts if isinstance(fact, RoundAnswered)]
    assert any("HTTP 401" in reason for reason in failed), failed
    assert any("HTTP 400" in reason and MARK in reason for reason in failed), failed
    assert any("WRONG_API_KEY" in reason and MARK in reason for reason in failed), failed
    kept = kept_calls(ran)
    assert {"finished", "key", "rejected"} <= {one.call.outcome for one in kept}
    asked = "".join(message.content for one in kept if one.prompt for message in one.prompt.messages)
    assert f'GITHUB = "{MARK}"' in asked


def test_a_conversation_is_shown_while_it_is_kept_and_gone_with_its_workspace(ran: Ran) -> None:
    """The last one here, since it forgets what the others look at."""
    shown = ran.fleet.convoy("why", "a.py:1", "--prompt").good().out
    assert "kept, see --prompt" in shown
    assert "--- system" in shown
    assert "--- reply" in shown
    forgotten = ran.fleet.convoy("forget", WORKSPACE, "--yes", "-o", "json").good().json()
    assert forgotten["erased"]["kept prompts and replies"] > 0
    kept = [key for key, _ in raw_values(ran.redis_url, ran.fleet.prefix) if ":kept}:" in key]
    assert not [key for key in kept if WORKSPACE in key]
    gone = ran.fleet.convoy("why", "a.py:1", "--prompt", "-w", WORKSPACE)
    assert gone.status == 2
    assert f"unknown workspace '{WORKSPACE}'" in gone.err
    assert not gone.out
