"""`convoy prune` on a real Kafka and Redis, beside a fleet that keeps running."""

import json
import os
import signal
import uuid
from functools import partial
from itertools import count

import pytest

from codeconvoy.orchestrator.admin.operations import forget
from codeconvoy.orchestrator.admin.pruning import completion, prune, watch
from codeconvoy.orchestrator.fleet import renewed_lock
from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.orchestrator.hosting.processes import components
from codeconvoy.schemas import ids
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.processes.command_line import run_command_line
from tests.support.processes.fleets import CORE, ProcessFleet, forked, until
from tests.support.processes.raw_data import raw_records, raw_values
from tests.support.samples.git_repos import git, repository
from tests.support.waits import WAIT_SECONDS

SECRET = f"planted-{uuid.uuid4().hex}"
PRUNE = ("prune", "--older-than", "0s")


def run_with_short_pauses():
    watch.POLL_SECONDS = 0.5
    components.RESTART_SECONDS = (0.5, 0.5)
    run_command_line()


def die_before_step(number):
    """Run the command, and kill it before one of its writes to the logs or to the states of a fold."""
    steps = count(1)

    def step(function, *arguments):
        if next(steps) == number:
            os.kill(os.getpid(), signal.SIGKILL)
        return function(*arguments)

    # The time until another process takes over.
    completion.LOCK_SECONDS = 3.0
    renewed_lock.LOCK_SECONDS = 3.0
    for module, name in ((completion, "write"), (forget, "_change_all"), (prune, "_copy_marks")):
        setattr(module, name, partial(step, getattr(module, name)))
    run_command_line()


@pytest.fixture
def fleet(kafka, redis_url, prefix, tmp_path):
    with ProcessFleet(kafka, redis_url, prefix, tmp_path, program=forked(run_with_short_pauses)) as fleet:
        fleet.share(*CORE, "unused-imports")
        yield fleet


def run_job(fleet, name, text, *, is_merged, **fields):
    repo = repository(fleet.directory / name, {"a.py": f"import os\n\nA = {text!r}\n".encode()})
    pipeline = {"generate": ["unused-imports"], "review": [], "test": []}
    job = {"repository": str(repo), "goal": text, "files": ["a.py"], "pipeline": pipeline, **fields}
    fleet.ask(lambda own: write(own, [Outgoing(own.topics.submissions, name, json.dumps(job).encode())]))
    ended = fleet.ended(ids.job_id(name.encode(), 0, 0))
    assert ended.status == "succeeded", ended.reason
    if is_merged:
        git(repo, "merge", ended.published.branch)
    return ended


def places_with_secret(fleet):
    records = raw_records(fleet.environment["CONVOY_KAFKA"], fleet.prefix)
    values = raw_values(fleet.environment["CONVOY_REDIS"], fleet.prefix)
    return " ".join(place for place, raw in (*records, *values) if SECRET.encode() in raw)


def check_clean(fleet):
    for done in fleet.run_in_order(["audit"], ["rebuild"]):
        done.good()


def kill_prune(fleet, step):
    log = fleet.directory / "prune.log"
    command = forked(partial(die_before_step, step))((*PRUNE, "--yes"), fleet.environment, log)
    assert command.wait(WAIT_SECONDS) == -signal.SIGKILL, log.read_text()


def test_a_secret_is_nowhere_afterwards_although_the_command_was_killed(fleet):
    old = run_job(fleet, "old", SECRET, is_merged=True)
    history = fleet.directory / "cache" / "history" / f"{40 * 'a'}-{12 * 'b'}"
    history.mkdir(parents=True)
    pending = run_job(fleet, "pending", "harmless", is_merged=False)

    assert fleet.convoy("prune", "--older-than", "1h", "--dry-run", "-o", "json").json()["records"] == {}
    plan = fleet.convoy(*PRUNE, "--dry-run", "-o", "json").good().json()
    assert plan["workspaces"] == [old.spec.workspace]
    assert [kept["workspace"] for kept in plan["kept"]] == [pending.spec.workspace]
    assert fleet.convoy(*PRUNE).status != 0  # nobody has answered its question
    kill_prune(fleet, 5)  # before the mark that decides
    check_clean(fleet)
    assert fleet.job(old.job_id)
    kill_prune(fleet, 9)  # between the states of two folds
    later = run_job(fleet, "later", "harmless", is_merged=False)
    assert fleet.job(old.job_id) is None

    # This dead letter comes after the marks in their partition, which have to outlive its deletion.
    fleet.ask(lambda own: write(own, [Outgoing(own.topics.dead_letters, "x", SECRET.encode(), partition=0)]))
    places = places_with_secret(fleet)
    for topic in ("submissions", "jobs", "proposals", "results", "tasks.unused-imports", "dead-letters"):
        assert topic in places
    fleet.convoy(*PRUNE, "--yes", CONVOY_CACHE=str(fleet.directory / "another-host")).good()
    assert places_with_secret(fleet) == ""
    assert fleet.proposals(old.spec.workspace) == []
    until(lambda: not history.exists(), "the worker has cleaned its cache")
    check_clean(fleet)

    fleet.ask(forget.erase_redis)
    assert set(fleet.ask(lambda own: own.jobs().summaries())) == {pending.job_id, later.job_id}
    assert fleet.ask(lambda own: own.workspaces().is_forgotten(old.spec.workspace))
    check_clean(fleet)
