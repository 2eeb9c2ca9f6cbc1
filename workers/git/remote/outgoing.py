"""Decides whether a branch may be pushed for a pull request."""

from collections.abc import Iterable

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.references import has_references, skips_ci
from codeconvoy.workers.git.trailers import format_sign_off, of_commit, text_of
from codeconvoy.workers.git.trees import changed_files

UNCOMMITTED_MESSAGE = "Uncommitted changes"
"""The subject of the commit that `--include-uncommitted` makes."""
CI_GLOBS = (
    *("/.github/workflows", "/.github/actions", "/.gitea/workflows", "/.gitea/actions"),
    *("/.forgejo/workflows", "/.forgejo/actions", "action.yml", "action.yaml"),
    *("*.gitlab-ci.yml", "/.gitlab/ci", "/.circleci", "/.buildkite", "/.tekton", "/.teamcity", "/.semaphore"),
    *("/.woodpecker*", "/.drone.*", "/.cirrus.*", "/.travis.yml", "/appveyor.yml", "/.appveyor.yml"),
    *("Jenkinsfile*", "azure-pipelines*", "/.azure-pipelines", "/bitbucket-pipelines.yml", "cloudbuild.y*ml"),
)
_PATHS_SHOWN = 5
_REWORD = "Reword or amend it with git, or use another --workspace"


def is_uncommitted_work(commit: pygit2.Commit) -> bool:
    return bool(commit.parent_ids) and text_of(commit).strip().partition("\n")[0] == UNCOMMITTED_MESSAGE


def newest_pushed(repo: pygit2.Repository, commit: str, tips: Iterable[str]) -> str:
    """Return the newest commit in the history of `commit` that a server has; empty if there is none.

    `tips` are the tips of the server's branches.
    """
    known = [pygit2.Oid(hex=tip) for tip in set(tips) if tip in repo]
    newest = repo.merge_base_many([pygit2.Oid(hex=commit), *known]) if known else None
    return str(newest or "")


def check_outgoing(
    repo: pygit2.Repository, tip: str, base: str, pushed: str | None, wanted: PullRequestSpec
) -> None:
    """Raise `BadInput` if pushing a branch would publish something that the user has not allowed.

    That is uncommitted work, a change of CI's configuration, or an agent's commit message that mentions a
    person or an issue. If the job watches CI, a message that skips CI is refused, too.

    Args:
        repo: holds all three commits.
        tip: the commit to push.
        base: the tip of the branch that the pull request is to be merged into.
        pushed: the tip of the remote's branch; None: there is none yet.
        wanted: the job's settings.

    Raises:
        BadInput: names the files or the commit, and the option that allows them.
    """
    for commit in walk(repo, tip, [base, *filter(None, [pushed])]):
        short = str(commit.id)[:12]
        # The address of an app, `NAME[bot]@users.noreply.github.com`, looks like a mention.
        author = (part.decode(errors="replace") for part in (commit.author.raw_name, commit.author.raw_email))
        text = text_of(commit).replace(format_sign_off(*author), "")
        if is_uncommitted_work(commit) and not wanted.allow_uncommitted:
            reason = f"commit {short} holds files that were uncommitted"
            raise BadInput("pull_request", reason, "Commit them, or push them with --allow-uncommitted")
        if of_commit(commit) is not None and has_references(text):  # from a job without a pull request
            reason = f"an agent's message of commit {short} mentions a person or an issue"
            raise BadInput("pull_request", reason, _REWORD)
        if wanted.ci is not None and of_commit(commit) is not None and skips_ci(text):
            raise BadInput("pull_request", f"an agent's message of commit {short} would skip CI", _REWORD)
    if not wanted.allow_ci_changes and (paths := _changed_ci_files(repo, tip, base, pushed)):
        reason = f"the branch changes CI configuration: {first_names([*map(ascii, paths)], _PATHS_SHOWN)}"
        remedy = "Read the changes, then add --allow-ci-changes to `convoy publish` or `convoy run`"
        raise BadInput("pull_request", reason, remedy)


def fork_point(repo: pygit2.Repository, tip: str, base: str) -> str:
    """Return the commit that a pull request's diff begins at.

    Raises:
        BadInput: the branch and its base share no history.
    """
    merge_base = repo.merge_base(pygit2.Oid(hex=tip), pygit2.Oid(hex=base))
    if merge_base is None:
        reason = f"commit {tip[:12]} shares no history with the base branch"
        raise BadInput("pull_request.base", reason, "Name another branch, or deepen a shallow clone")
    return str(merge_base)


def _changed_ci_files(repo: pygit2.Repository, tip: str, base: str, pushed: str | None) -> list[str]:
    """List the CI files whose version neither the base branch nor the remote's branch has."""
    paths = set(changed_files(repo, fork_point(repo, tip, base), tip))
    if pushed is not None:
        paths &= set(changed_files(repo, pushed, tip))
    return sorted(path for path in paths if matches(CI_GLOBS, path))
