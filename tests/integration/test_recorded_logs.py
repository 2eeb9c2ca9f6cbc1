"""Today's fleet opens what a released version stored, gives the same answers, and finishes its work."""

import re
import time
from functools import partial

import pytest

from tests.record.released_fleet import ENVIRONMENT, KEY, TEXT, model
from tests.record.scenario import COMPONENTS, NEXT_JOB, roles
from tests.support.models.llm_server import ModelServer
from tests.support.processes.fleets import FOLDS, ProcessFleet, forked
from tests.support.processes.recordings import PREFIX, RECORDINGS, Recording, leaves, run_with_clock
from tests.support.samples.git_repos import git, tree_of

COMMITS = sorted(path.parent.name for path in RECORDINGS.glob("*/after.jsonl"))
VARIES = r"jobs\[0\]\.elapsed_seconds|audit\.(fields|counts\.projection_fields|repeated)"
"""The age of the unfinished job, the size of the states, and outputs that a restart wrote again."""
AFTER_PAUSE = r"jobs\[0\]\.(updated_at|facts|paused_seconds)|(tasks|conflicts)(\[\d+\])?\.deadline"
"""If the unfinished job records pauses, the time since the recording is one, and moves its deadlines."""
ONLY_IN_REDIS = r"why\.calls.*"
CORRECTED = (
    ("jobs[0].goals[1].detail", "working", "no worker of role late is running"),
    ("jobs[3].goals[0].detail", "ready, 1 file", "ready, 2 files"),
)
"""Wrong phrases of earlier versions: they missed an absent worker, and the files of a goal's earlier jobs."""


@pytest.fixture(params=COMMITS)
def recording(request, kafka, prefix):
    recording = Recording(request.param)
    with recording.empty_home():
        recording.restore_files()
        recording.restore_records(kafka, prefix)
        recording.restore_offsets(kafka, prefix)
        yield recording


@pytest.fixture
def server():
    with ModelServer(model=model, key=KEY) as server:
        yield server


@pytest.fixture
def fleet(recording, server, kafka, redis_url, prefix):
    """A fleet that starts two minutes after the recording, so that no recorded deadline has passed."""
    shift = (recording.stored().last_timestamp + 120_000) * 1_000_000 - time.time_ns()
    more = {"environment": ENVIRONMENT, "program": forked(partial(run_with_clock, shift))}
    with ProcessFleet(kafka, redis_url, prefix, recording.home, roles=roles(server.url), **more) as fleet:
        yield fleet


def run(fleet, outputs):
    """Run recorded commands. Yield the values that each printed then and now, by their paths."""
    ended = fleet.run_in_order(*([*recorded["arguments"], "-o", "json"] for recorded in outputs))
    for recorded, done in zip(outputs, ended, strict=True):
        name = recorded["arguments"][0]
        assert done.status == recorded["status"], (recorded["arguments"], done, fleet.logs())
        now = {
            path: value.replace(fleet.prefix, PREFIX) if isinstance(value, str) else value
            for path, value in leaves(done.json(), name)
        }
        yield dict(leaves(recorded["json"], name)), now


def assert_same_answers(fleet, recording, ignored):
    assert fleet.audit().clean, fleet.audit().as_json()  # it also waits for the projection
    differences = []
    if any("paused_seconds" in str(recorded["json"]) for recorded in recording.outputs("before")):
        ignored += f"|{AFTER_PAUSE}"
    for then, now in run(fleet, recording.outputs("before")):
        differences += [
            (path, value, now.get(path, "gone"))
            for path, value in then.items()
            if now.get(path, "gone") != value and not re.fullmatch(ignored, path)
        ]
    differences = [difference for difference in differences if difference not in CORRECTED]
    assert not differences, "\n".join(map(str, differences))


def keys(values):
    return {re.sub(r"\[\d+\]", "[]", path) for path in values}


def test_the_logs_alone_give_the_same_answers(fleet, recording):
    fleet.share(*FOLDS)
    assert_same_answers(fleet, recording, f"{VARIES}|{ONLY_IN_REDIS}")
    [conflict] = fleet.convoy("conflicts", "list", "-o", "json").json()
    shows = (["conflicts", "show", conflict["path"], "-w", name] for name in (conflict["workspace"], "other"))
    assert [done.status for done in fleet.together(*shows)] == [0, 2]


def test_a_fleet_goes_on_where_the_released_one_stopped(fleet, recording, server, redis_url, prefix):
    recording.restore_redis(redis_url, prefix)
    project = recording.repository
    branch = git(project, "branch", "--list", "convoy/*")
    published = git(project, "rev-parse", branch)
    fleet.share(*(name for name in COMPONENTS if name != "late"))
    assert_same_answers(fleet, recording, VARIES)

    fleet.start("late")
    fleet.job_file(NEXT_JOB)
    for then, now in run(fleet, recording.outputs("after")):
        assert keys(then) - keys(now) == set()

    assert [asked.path for asked in server.asked] == ["waiting.py"], "finished work is not paid for again"
    assert git(project, "merge-base", published, branch) == published
    files = {path: content for path, (_, content) in tree_of(project, branch).items()}
    assert files["waiting.py"] == TEXT.replace(b"2", b"20")
    assert files["draft.txt"] == b"half done\n"
    assert files["refused.py"] == TEXT, "its job was undone"
    assert files["next.txt"] == b"ready\n" + TEXT, "a new job continues the workspace"
