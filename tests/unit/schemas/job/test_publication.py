"""A job succeeds only with a commit that has passed its check."""

import pytest

from codeconvoy.schemas.job.branch.publication import MAX_CHECKS
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked, Published
from codeconvoy.schemas.tasks import CheckWork, EditWork, PublishWork
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


@pytest.fixture
def world():
    world = JobWorld(spec(pipeline=EDITS_ONLY, check="true"))
    world.imports("a.py")
    world.passes_preflight()
    world.writes(world.one(EditWork))
    world.closes()
    return world


def check_and_publish(world, snapshot, *, passed=True, **fields):
    """Answer both tasks, and return the snapshot whose commit the job has asked for."""
    checked = Checked(passed=passed, executed=True, exit_code=not passed, snapshot=snapshot)
    world.answer(world.one(CheckWork)[0], result=checked)
    task, work = world.one(PublishWork)
    world.answer(
        task, result=Published(branch="b", commit="tip", base_commit="", commits=1, change=1, **fields)
    )
    return work.checked


@pytest.mark.parametrize(("passed", "asked"), [(True, 2), (False, 1)])
def test_a_late_commit_is_checked_too(world, passed, asked):
    assert check_and_publish(world, 1, needs_check=True) == 1
    assert check_and_publish(world, 2, passed=passed, checked_commit="good") == asked
    world.ended(JobStatus.SUCCEEDED)
    assert world.log[-1].payload.commit == "good"


def test_a_job_ends_although_people_keep_pushing(world):
    for snapshot in range(MAX_CHECKS):
        check_and_publish(world, snapshot, needs_check=True)
    world.ended(JobStatus.FAILED, "not with what people have put on 'b'")
