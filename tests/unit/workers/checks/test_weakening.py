"""Models and programs, which edit named files without a gate: their findings, and `protect`."""

import asyncio

import pytest

from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.workers.project_settings.protect_checks import protect_problems
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.memory_fleet import MemoryFleet, replacing

TEST = b"def test_it(): assert run()\n"


def test_a_model_leaves_protected_files_alone_and_its_weakening_is_named(tmp_path):
    repo = repository(tmp_path / "repo", {"test_a.py": TEST, "test_b.py": TEST})
    spec = JobSpec(
        repository=str(repo),
        branch="out",
        goal="Tidy",
        files=("*.py",),
        protect=("test_b.py",),
        pipeline=Pipeline(generate=("model",), review=(), test=()),
    )

    async def run():
        async with MemoryFleet(
            {"model": replacing(b"def", b"@skip\ndef")}, tmp_path / "cache"
        ).running() as fleet:
            return await fleet.do("job", spec)

    job = asyncio.run(run())
    assert job.status is JobStatus.SUCCEEDED
    assert [(one.path, one.reason) for one in job.imported.skipped] == [("test_b.py", "is protected")]
    assert git(repo, "diff", "--name-only", "main", "out").split() == ["test_a.py"]
    assert "Convoy-Weakened: skipped: test_a.py::test_it" in git(repo, "log", "out")


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"protect": ("!a",)}, "protect[0]"),
        ({"protect": ("a",) * 201}, "protect"),
        ({"protect": ("*.md",), "tasks": (TaskSpec(role="r", path="a", also=("b.md",)),)}, "tasks[0]"),
        ({"protect": ("tests/",), "files": ("*.py",)}, "test_directory"),
    ],
)
def test_a_job_that_contradicts_its_protect_is_refused(fields, field):
    assert [bad.field for bad in protect_problems(JobSpec(repository="r", **fields))] == [field]
