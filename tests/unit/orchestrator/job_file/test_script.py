import pytest

from codeconvoy.orchestrator.client.options import read_job
from codeconvoy.orchestrator.job_file.script import check_script_file, script_problems
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from tests.support.samples.git_repos import repository


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"script": " "}, "blank"),
        ({"script": "x" * 16_001}, "16,000"),
        ({"groundwork": "Add a helper"}, "first task"),
        ({"files": ("*.py",)}, "one goal"),
        ({"planner": "codex", "plans_goals": True}, "one goal"),
        ({"tasks": (TaskSpec(role="codex"),) * 2}, "one goal"),
    ],
)
def test_a_script_that_does_not_fit_its_job_is_refused(fields, reason):
    (problem,) = script_problems(JobSpec(repository=".", **{"script": "true", **fields}))
    assert reason in problem.reason


@pytest.mark.parametrize("script", ["./migrate.sh", "bash migrate.sh --all"])
def test_a_file_beside_the_clones_has_to_be_passed_as_text(tmp_path, script):
    (tmp_path / "migrate.sh").touch()
    check_script_file(script, tmp_path, tmp_path)
    with pytest.raises(BadInput, match=r"\$\(cat \S*migrate.sh\)"):
        check_script_file(script, tmp_path, tmp_path / "shop")


def test_the_text_of_a_missing_file_does_not_leave_all_work_to_agents(tmp_path):
    repository(tmp_path / "repo", {"a.py": b""})
    (tmp_path / "job.yaml").write_text(f"repository: {tmp_path}/repo\ngoal: Migrate\n")
    with pytest.raises(BadInput, match="--script"):
        read_job(tmp_path / "job.yaml", {"script": ""}, tmp_path / "cache", print)
