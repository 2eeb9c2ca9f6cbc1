"""The job fields, options, metrics and imports of f9bd88a work, each with a notice."""

import json
import subprocess
import sys
from dataclasses import replace
from importlib import import_module
from operator import attrgetter

import pytest
from prometheus_client import CollectorRegistry, generate_latest

from codeconvoy.orchestrator import merge_command
from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.job_file.job_json import parse_json
from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.schemas.deprecated.modules import MOVED, current_names
from codeconvoy.schemas.deprecated.state_fields import MOVED_FIELDS
from codeconvoy.schemas.job import state as job_state
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics, Families

PLUG_IN = """
from codeconvoy.workers.roles.role import *
from codeconvoy.workers.roles import validators
from codeconvoy.schemas import roles
Agent, Answer, Context, Edits, FileEdit, Former, Intent, Merge, NextProvider, Plan, RoleKind
assert Role is roles.Role and validators.Validator
context = Context(None, Version("a.py", "an event", b"text", True))
assert (context.file.content, context.file.executable) == (b"text", True)
assert validators.gives_reasons(context, Vote(False))
"""


@pytest.mark.parametrize("read", [parse, parse_json])
@pytest.mark.parametrize(
    ("name", "value"), [("together", True), ("unsandboxed", True), ("on_move", "repair")]
)
def test_old_job_fields_give_the_same_job_as_none(read, name, value, caplog):
    job = {"repository": "/project", "goal": "Tidy", "files": ["*.py"]}
    assert read(json.dumps(job | {name: value}).encode()) == read(json.dumps(job).encode())
    [notice] = caplog.messages
    assert notice.startswith(f"`{name}")
    assert "is deprecated" in notice


@pytest.mark.parametrize("name", ["-a.py", "--output", "--path", "-h", "a.py"])
def test_the_old_merge_driver_takes_any_name(name, caplog):
    given = merge_command.parse(["base", "ours", "theirs", "--path", name, "--output", "ours"])
    assert (given.path, given.output.name) == (name, "ours")
    assert ("--path=%P" in caplog.text) == name.startswith("-")


def test_an_old_plug_in_runs_and_is_shown_its_line():
    done = subprocess.run([sys.executable, "-c", PLUG_IN], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "<string>:2: DeprecationWarning: codeconvoy.workers.roles.role is deprecated" in done.stderr


@pytest.mark.parametrize("old", MOVED)
def test_each_moved_module_has_the_names_of_its_successor(old):
    new = current_names(old)[0]
    assert new != old, "the name is in use again: offer the old names there, and delete the row"
    sys.modules.pop(f"codeconvoy.{old}", None)
    with pytest.warns(DeprecationWarning) as notices:
        module = import_module(f"codeconvoy.{old}")
    assert any(new in str(notice.message) for notice in notices)
    for name, value in vars(import_module(f"codeconvoy.{new}")).items():
        if name[0] != "_" and f"codeconvoy.{new}.{name}" not in sys.modules:
            assert getattr(module, name) is value


@pytest.mark.parametrize(
    ("name", "old"), [(name, old) for name, moved in MOVED_FIELDS.items() for old in moved]
)
def test_a_moved_field_of_a_state_can_be_passed_and_read(name, old):
    required = {"job_id": "j"} if name == "JobState" else {"task": None, "unit": ""}
    state = getattr(job_state, name)(**required, **{old: "value"})
    assert getattr(state, old) == attrgetter(MOVED_FIELDS[name][old])(state) == "value"


def test_the_flat_fields_of_votes_and_pauses_stay():
    # No recording has these fields, so the test of the interface does not miss them.
    task = job_state.TaskState(task=None, unit="", votes=1, reply=2, approval=3)
    assert (task.discussion.votes, task.discussion.reply, task.discussion.approval) == (1, 2, 3)
    job = job_state.JobState(job_id="j", seen_at=1, paused_until=2, paused_ms=3, pause=4)
    assert (job.pauses.seen_at, job.pauses.until, job.pauses.total_ms, job.pauses.reported) == (1, 2, 3, 4)
    assert (job.remembers_votes, job.has_pauses) == (False, False)


def test_old_metrics_follow_their_successors():
    registry = CollectorRegistry()
    engine = EngineMetrics(Families(registry), "isort")
    engine.show_agents(working=4, waiting=2, stuck=1)
    engine.lag.set(9)
    ModelMetrics(registry).moved.wasted("editor", 700)
    assert set(generate_latest(registry).decode().splitlines()) >= {
        "# HELP convoy_queued Deprecated: use convoy_agents",
        'convoy_in_flight{service="isort"} 4.0',
        'convoy_queued{service="isort"} 3.0',
        'convoy_blocked_keys{service="isort"} 1.0',
        'convoy_lag{service="isort"} 9.0',
        'convoy_moved_tokens_total{role="editor",what="wasted"} 700.0',
        "convoy_shared_limits 1.0",
    }


def test_the_audit_of_a_job_ignores_other_jobs_and_workspaces():
    report = Report()
    for where in ("theirs", "theirs:a.py", "2", "ours:a.py"):
        report.add(Check.LOST, where, "gone")
    report.ignore({"theirs", "2"})
    assert [one.where for one in report.kept] == ["ours:a.py"]
    assert not report.clean
    report.ignore({"ours"})
    assert report.clean


def test_the_old_arguments_of_a_fleet_become_its_settings(tmp_path):
    with pytest.warns(DeprecationWarning, match="cache, servers"):
        fleet = Fleet("bus", "redis", "prefix", "codec", "topics", {}, {}, tmp_path, servers=("kafka",))
    assert (fleet.topics, fleet.cache, fleet.servers) == ("topics", tmp_path, ("kafka",))
    with pytest.warns(DeprecationWarning, match="gate_checks"):
        changed = replace(fleet, gate_checks=3)
    assert (changed.gate_checks, changed.settings) == (3, replace(fleet.settings, gate_checks=3))
