"""What commands print about a job that has ended earlier."""

from unittest.mock import patch

import pytest

from codeconvoy.orchestrator.client import control
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.agent_jobs import Place, authors
from tests.support.processes.fleets import CORE
from tests.support.worlds.hosted_fleet import HostedFleet


@pytest.fixture(scope="module")
def ended(redis_server, tmp_path_factory):
    directory = tmp_path_factory.mktemp("fleet")
    with HostedFleet(redis_server, directory, roles=SED_ROLE) as fleet:
        fleet.share(*CORE, "sed")
        yield fleet, fleet.ended(fleet.submit(Place(fleet, None, directory).job(sed("touch new"))))


def test_watch_gives_earlier_events_no_present_time(ended):
    fleet, job = ended
    events = fleet.convoy("watch", job.job_id).good().out.partition("\n\n")[0].splitlines()
    assert {line.split()[0] for line in events} == {"earlier"}


def test_a_followed_task_has_the_time_at_which_it_ended(ended):
    fleet, job = ended
    [author] = authors(job)
    last = fleet.convoy("task", "show", author.task.task_id, "--follow", "-o", "json").good().json()
    assert (last["kind"], last["text"]) == ("status", "done")
    assert job.submitted_at < last["at"] < job.updated_at


def test_a_dry_run_of_clean_does_not_claim_that_nothing_would_be_removed(ended):
    fleet, _ = ended
    shown = fleet.convoy("clean", "--dry-run").good()
    assert shown.out.split()[:3] == ["what", "takes", "where"]
    assert "worktrees" in shown.err


def test_a_command_that_joins_a_job_gives_earlier_events_no_present_time(ended):
    fleet, job = ended
    with patch.object(control, "_needs_workers", return_value=True):  # as for a job that still runs
        events = fleet.convoy("retry", job.job_id).good().out.partition("\n\n")[0].splitlines()
    assert {line.split()[0] for line in events} == {"earlier"}


@pytest.mark.parametrize("options", [(), ("--no-wait",)])
def test_cancel_prints_the_job_for_which_it_does_not_wait(ended, options):
    fleet, job = ended
    done = fleet.convoy("cancel", job.job_id, *options, "-o", "json")
    assert (done.status, done.json()["status"]) == (1, "succeeded")
