"""A question, a conflict and a split vote outlast their fleet, and each answer starts the agents again.

`test_waiting_plan.py` shows the same for a plan.
"""

import asyncio
import html
import json
import re
import signal
import urllib.request
from pathlib import Path
from urllib.parse import urlencode, urljoin

import pytest

from codeconvoy.orchestrator.fleet.connection import connect
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.data_directory import is_up
from tests.support.processes.browser import printed_link
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import JOB_SECONDS, until
from tests.support.processes.own_fleet import Agent, own_fleet

# Each job has an agent of its own, so that no answer starts the worker of another job.
AGENT = """
[roles.{name}]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", '''eval "$(sed -n 's/^RUN //p' | tail -1)"''']
"""
REVIEWER = """
[roles.{name}]
kind = "review"
provider = "agent"
options.argv = ["sh", "-c", 'echo "$0" > ~/convoy-vote.json', '{vote}']
"""
ROLES = "".join(
    (
        *(AGENT.format(name=name) for name in ("asker", "signer", "stylist")),
        REVIEWER.format(name="lenient", vote=json.dumps({"approved": True, "comments": []})),
        REVIEWER.format(name="strict", vote=json.dumps({"approved": False, "comments": ["Use spaces"]})),
    )
)
ANSWER = "Use this:\nRUN echo sqlite > store"
OBJECTION = "Like this:\nRUN echo spaces > style"


def start_job(fleet, role, goals, agents=0, **fields):
    tasks = [{"role": role, **goal} for goal in goals]
    return fleet.start(agents, tasks=tasks, human={"wait_for_answers": True}, **fields)


def sleep_of(number):
    return " ".join(Agent(number).sleep)


@pytest.fixture
def fleet(tmp_path):
    """A fleet whose three jobs wait for a person. Beside the question, another goal still works."""
    with own_fleet(tmp_path) as fleet:
        Path(fleet.environment["CONVOY_ROLES"]).write_text(ROLES)
        # Both agents have begun before either lands.
        signing = [
            {"id": f"sign{n}", "goal": f"Sign\nRUN echo {n} > sign; {sleep_of(n)}; true"} for n in (0, 1)
        ]
        signing.append({"goal": "Copy\nRUN cp sign copy", "needs": ["sign0", "sign1"]})
        asking = [
            {"goal": "Add a store\nRUN echo 'QUESTION: Which database?'"},
            {"goal": f"Add an API\nRUN test -e api || {{ echo 1 > api; {sleep_of(2)}; }}"},
        ]
        styling = [{"goal": "Add a style\nRUN echo tabs > style"}]
        accept = {"reviewers": ["lenient", "strict"], "arbiter": "human"}
        try:
            conflict = start_job(fleet, "signer", signing, 2, strategies=["three_way", "human"])
            for agent in fleet.wait_for_agents(conflict, 2):
                agent.is_released = True
            question = start_job(fleet, "asker", asking, 1)
            vote = start_job(fleet, "stylist", styling, accept=accept)
            fleet.wait_for_agents(question, 1)
            fleet.wait(vote, lambda: sum(map(count_waiting, read_jobs(fleet))) == 3, "all jobs wait")
            yield fleet
        finally:
            fleet.convoy("down")


def read_jobs(fleet):
    async def read():
        async with connect(Settings(kafka="", redis="", data=fleet.data, partitions=2), {}) as connected:
            return await connected.jobs().recent()

    return asyncio.run(read())


def count_waiting(job):
    return sum(state.status in ("asking", "human") for state in job.tasks.values())


def wait_for_file(fleet, job, path):
    return until(lambda: fleet.git("show", f"convoy/job{job}:{path}"), f"{path} is published", JOB_SECONDS)


def assert_all_jobs_have_gone_on(fleet):
    assert wait_for_file(fleet, 0, "copy") == wait_for_file(fleet, 0, "sign")
    assert (wait_for_file(fleet, 1, "store"), wait_for_file(fleet, 1, "api")) == ("sqlite\n", "1\n")
    assert wait_for_file(fleet, 2, "style") == "spaces\n"


def test_after_a_shutdown_all_is_answered_by_commands(fleet):
    def run(*arguments):
        done = fleet.convoy(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    fleet.signal_all(signal.SIGTERM)
    for stopped in fleet.runs:
        stopped.process.wait(JOB_SECONDS)
    until(lambda: not is_up(fleet.data), "the fleet has stopped", JOB_SECONDS)

    status = run("status")
    assert [text for text in ("Which database?", "conflict", "convoy approve") if text not in status] == []
    run("reject", OBJECTION)
    run("conflicts", "resolve", "--take", "theirs")
    run("answer", ANSWER)
    until(lambda: any(map(count_waiting, read_jobs(fleet))), "the next version has its votes", JOB_SECONDS)
    run("approve")
    assert_all_jobs_have_gone_on(fleet)


def test_after_down_all_is_answered_on_the_board(fleet):
    assert fleet.convoy("down").stderr.count("still waits for you") == 3
    for stopped in fleet.runs:
        stopped.process.wait(JOB_SECONDS)
        assert "The fleet was stopped" in stopped.output
    board = Command(fleet.repo, ["board"], fleet.environment)
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def fetch(path, **fields):
        headers = {"Origin": urljoin(link, "/")[:-1], "Accept": "application/json"} if fields else {}
        request = urllib.request.Request(urljoin(link, path), urlencode(fields).encode() or None, headers)
        with browser.open(request, timeout=JOB_SECONDS) as response:
            return html.unescape(response.read().decode())

    def find(pattern, path="/"):
        return until(lambda: re.search(pattern, fetch(path)), f"{path} has {pattern}", JOB_SECONDS)[1]

    def vote(**fields):
        review = find(r'href="(\S+)">Review and decide')
        fetch(find(r'action="(\S+/vote)"', review), **fields)

    def list_paused():
        return [job.spec.workspace for job in read_jobs(fleet) if job.pauses.reported.until]

    try:
        fetch(link := printed_link(board))
        assert until(list_paused, "the job with a working goal is paused", JOB_SECONDS) == ["job1"]
        conflict = find(r'href="(\S+)">Resolve')
        fetch(conflict, take="theirs", version=find(r'name="version" value="(.*?)"', conflict))
        fetch(find(r'action="(\S+/message)"'), text=ANSWER, question=1, seen=0)
        vote(vote="reject", comment=OBJECTION)
        vote(vote="approve")
        assert_all_jobs_have_gone_on(fleet)
    finally:
        board.kill()
