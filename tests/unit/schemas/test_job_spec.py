"""The mode of a job follows from its files, tasks and planner."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.job_spec import JobMode, JobSpec, TaskSpec

GOAL = TaskSpec(role="codex")
FILE = TaskSpec(role="isort", path="a.py")


@pytest.mark.parametrize(
    ("fields", "mode"),
    [
        ({"files": ("*.py",)}, JobMode.FILES),
        ({"tasks": (FILE,)}, JobMode.FILES),
        ({"planner": "planner"}, JobMode.FILES),
        ({"tasks": (GOAL,)}, JobMode.GOALS),
        ({"planner": "codex", "plans_goals": True}, JobMode.GOALS),
        ({"tasks": (GOAL, FILE)}, JobMode.FILES | JobMode.GOALS),
        ({"tasks": (GOAL,), "files": ("*.py",)}, JobMode.FILES | JobMode.GOALS),
    ],
)
def test_a_changed_copy_of_a_job_has_its_own_mode(fields, mode):
    empty = JobSpec(repository="/r")
    assert not empty.mode
    assert replace(empty, **fields).mode == mode
