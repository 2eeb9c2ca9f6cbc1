"""Histories of format 0 that its recording lacks, added to the recorded ones."""

import subprocess
from functools import partial
from importlib import resources
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.admin.migration.old_files import RESOLVED, OldFile
from codeconvoy.orchestrator.admin.migration.old_records import (
    OldCodec,
    OldEvent,
    OldFact,
    OldPatch,
    OldPayload,
)
from codeconvoy.orchestrator.admin.migration.record_plan import MigrationPlan
from codeconvoy.schemas import ids
from codeconvoy.schemas.job import fold as job_fold
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.git.source import open_source
from tests.record.released_fleet import TEXT
from tests.record.scenario_format_0 import COMMIT
from tests.support.processes.recordings import Recording
from tests.support.samples.git_repos import commit

RECORDING = Recording(COMMIT)
RECORDS = RECORDING.stored().records
CODEC = OldCodec(None)
EVENTS = [CODEC.decode(record[3], OldEvent) for record in RECORDS["events"]]
FACTS = [CODEC.decode(record[3], OldFact) for record in RECORDS["jobs"]]


def event(name, kind, *parents, role="", **payload):
    fields = (name, kind, "other", "new.py", "", name, 1, "agent", role or name, 0)
    return OldEvent(*fields, OldPayload(**payload), parents)


def edit(name, letters, *parents, kind="CODE_MODIFIED", **more):
    """Return an edit of a file that has each letter on a line of its own, far enough apart to merge."""
    content = "\n.\n.\n".join(letters).encode()
    return event(name, kind, *parents, patch=OldPatch(ids.sha256(content), content=content), **more)


resolution = partial(edit, "joined", kind=RESOLVED, role="detector", conflict_id="1", strategy="three_way")
FORK = [edit("base", "abc"), edit("one", "Abc", "base"), edit("two", "aBc", "base")]
CLAIM = event("claim", "CONFLICT_DETECTED", conflict_id="1", heads=("one", "two"))
THIRD = edit("three", "abC", "base")


@pytest.fixture
def plan(tmp_path):
    """Plans a migration. The tip of the project's copy stands for the commit of the last import."""
    subprocess.run(["tar", "-xmof", RECORDING.folder / "files.tar.gz", "-C", tmp_path], check=True)

    def make(events=EVENTS, facts=FACTS):
        made = MigrationPlan(Topics(), lambda *_: open_source(f"{tmp_path}/project", "HEAD", tmp_path))
        made.add(events, facts)
        return made

    return make


def records(made, topic):
    return [record for at, log in made.logs.items() if at.topic == f"convoy.{topic}" for record in log]


def final_contents(made):
    proposals = sorted(records(made, "proposals"), key=lambda record: record.workspace)
    return {one.path: one.content for record in proposals for one in getattr(record.payload, "edits", ())}


@pytest.mark.parametrize(
    ("later", "line", "unresolved"),
    [
        ([THIRD, resolution("ABC", "one", "three", "two")], "two:ABc three:ABC", ""),
        ([resolution("ABX", "one", "two", role="human")], "two:ABc human:ABX", ""),
        ([resolution("aBc", "one", "two", losers=("one",))], "two:aBc", ""),
        ([resolution("Abc", "one", "two", losers=("two",))], "detector:Abc", ""),
        ([CLAIM, THIRD], "", "two three"),
        ([CLAIM, THIRD, resolution("ABc", "one", "two")], "two:ABc", "three"),
        ([replace(THIRD, consistency="strong")], "", "two"),
        ([event("void", "ROUND_VOIDED", task_id="three", round=1), THIRD], "", "two"),
        ([edit("dead", "abC", "base"), edit("child", "abD", "dead")], "", "two"),
    ],
)
def test_forks_become_a_line_in_which_each_author_has_a_version(later, line, unresolved):
    file = OldFile([*FORK, *later], {"dead"})
    versions = [f"{one.event.role}:{one.content[::6].decode()}" for one in file.line]
    assert versions == ["base:abc", "one:Abc", *line.split()]
    assert [name for name, one in file.edits.items() if not file.is_settled(one)] == unresolved.split()


def test_a_users_commit_since_the_last_import_is_not_undone(plan, tmp_path):
    beside = TEXT.replace(b"2", b"7")
    against = TEXT.replace(b"1", b"7")
    commit(tmp_path / "project", {"reworked.py": beside, "lost.py": against, "disputed.py": None})
    files = final_contents(plan())
    assert files["reworked.py"] == b"first = 10\n\n\nsecond = 7\n\n\nthird = 30\n"
    assert (files["lost.py"], files["disputed.py"]) == (against, None)


def test_a_round_whose_files_were_settled_apart_lands_whole(plan):
    steps = enumerate(zip("aba", ("x.py", "y.py", "z.py"), strict=True))
    added = [replace(edit(task, "a"), file_path=path, timestamp=at) for at, (task, path) in steps]
    assert plan([*EVENTS, *added]).summary.changes == plan().summary.changes + 3


def test_an_edit_that_todays_rules_refuse_is_reported_and_kept_as_a_draft(plan):
    made = plan([*EVENTS, replace(edit("upper", "a"), file_path="MERGED.py")])
    [reason] = made.summary.left_out
    assert "upper" in reason
    assert "MERGED.py" in reason
    assert "upper" in [draft.proposal.task_id for draft in records(made, "results")]


def test_repeated_records_count_once(plan):
    assert plan(EVENTS * 2, FACTS * 2).logs == plan().logs


def test_a_restored_job_dispatches_nothing_wherever_the_old_fleet_stopped(plan):
    for end in range(1, len(FACTS), 4):
        jobs = {}
        for fact in records(plan(facts=FACTS[:end]), "jobs"):
            job, commands = job_fold.fold(jobs.get(fact.job_id, JobState(job_id=fact.job_id)), fact)
            assert job.ended
            assert not job.open_tasks
            assert not commands
            jobs[fact.job_id] = job
        assert jobs.keys() == {fact.job_id for fact in FACTS[:end]}


def test_records_in_a_registrys_framing_are_read_and_damaged_ones_are_not():
    schemas = (
        resources.files("codeconvoy.orchestrator.admin.migration").joinpath("old_schemas.jsonl").read_text()
    )
    codec = OldCodec(SimpleNamespace(schema={7: schemas.splitlines()[0]}.get))
    body = RECORDS["events"][0][3][10:]
    assert codec.decode(b"\0\0\0\0\7" + body, OldEvent) == EVENTS[0]
    assert codec.decode(b"\0\0\0\0\6" + body, OldEvent) is None
    assert not any(codec.decode(b"\0\0\0\0\7" + body[:end], OldEvent) for end in range(len(body)))
