"""A goal may name a pull request or a branch that its agent does not get."""

import pytest

from codeconvoy.orchestrator.job_file.attachment_checks import unseen_work_warnings
from codeconvoy.schemas.job_spec import JobSpec, Retry
from codeconvoy.workers.git.source import open_source
from tests.support.samples.git_repos import commit, git, repository


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    folder = tmp_path_factory.mktemp("unseen")
    repo = repository(folder / "shop", {"a.txt": b"a"})
    git(repo, "branch", "merged/paging")
    git(repo, "switch", "--quiet", "--create", "feature/cart")
    commit(repo, {"a.txt": b"b"})
    for ref in ("heads/docs", "heads/convoy/shop", "remotes/origin/fix-12"):
        git(repo, "update-ref", f"refs/{ref}", "HEAD")
    return open_source(str(repo), "main", folder / "cache")


def warned_of(source, goal, **fields):
    warnings = unseen_work_warnings(JobSpec(repository="shop", goal=goal, **fields), source)
    return [warning.split("'")[2] for warning in warnings]


@pytest.mark.parametrize(
    ("goal", "names"),
    [
        ("Review https://git.example.invalid/a/b/pull/7/files", ["https://git.example.invalid/a/b/pull/7"]),
        ("Finish PR #7, MR !8 and pull request 9", ["PR #7", "MR !8", "pull request 9"]),
        ("Port `feature/cart`. Keep the tests of feature/cart.", ["feature/cart"]),
        ("Compare origin/fix-12 with fix-12", ["origin/fix-12", "fix-12"]),
        ("Merge the branch docs into main", ["docs"]),
        ("Update the docs for issue #7 in a.txt, from 1..5 to expr 2", []),
        pytest.param(f"On this branch, config main/a index a..b {'1' * 5_000} {'語' * 300}", [], id="odd"),
        ("Continue the branches merged/paging and convoy/shop", []),
    ],
)
def test_only_work_that_the_job_lacks_is_named(source, goal, names):
    assert warned_of(source, goal) == names


def test_a_job_that_continues_another_one_repeats_no_warning(source):
    assert warned_of(source, "Finish PR #7", retry=Retry(job="earlier")) == []
