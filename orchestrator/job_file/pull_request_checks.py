"""Checks the `pull_request` of a job, as far as that needs neither the repository nor the forge."""

import re
from collections.abc import Iterator

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.job_spec import MAX_ISSUE_NUMBER, CiSpec, JobSpec, PullRequestSpec
from codeconvoy.workers.git.source import Remote, locate
from codeconvoy.workers.git.writing.publish import check_branch

MAX_TITLE_CHARS = 200
MAX_BODY_CHARS = 10_000
MAX_NAMES = 15
"""The most labels, and the most reviewers."""
MAX_ISSUES = 200
MAX_CI_NAMES = 200
MAX_CI_NAME_CHARS = 300
MAX_CI_ROUNDS = 1_000
MAX_CI_SECONDS = 30 * 24 * 3_600
_LABEL = re.compile(r"(?! )[^,\x00-\x1f]{1,255}(?<! )")
_REVIEWER = re.compile(r"[\w.\[\]-]{1,255}(?:/[\w.-]{1,255})?")


def pull_request_problems(spec: JobSpec) -> Iterator[BadInput]:
    for field, value in (("retry.upkeep", spec.retry.upkeep), ("retry.cause", spec.retry.cause)):
        if value:
            yield BadInput(field, "only the fleet sets it", "Leave it out")
    if (wanted := spec.pull_request) is None:
        return
    if wanted.ci is not None:
        yield from ci_problems(wanted.ci)
    yield from _remote_problems(spec.repository, wanted.remote, wanted.fork)
    try:
        check_branch(wanted.base or "main")
    except BadInput as error:
        yield BadInput("pull_request.base", error.reason, error.remedy)
    yield from presentation_problems(wanted)
    if len(wanted.closes) > MAX_ISSUES:
        yield BadInput("pull_request.closes", f"it has more than {MAX_ISSUES} issues", "Make several jobs")
    # A job that continues another one keeps the links to tasks that it does not repeat.
    is_continued = spec.purpose.is_continuation
    names = {"", *(task.id for task in listed_tasks(spec))}
    for i, link in enumerate(wanted.closes):
        field = f"pull_request.closes[{i}]"
        if not 0 < link.issue <= MAX_ISSUE_NUMBER:
            yield BadInput(f"{field}.issue", f"{link.issue} is out of range", "Give the issue's number")
        if link.task not in names and not is_continued:
            yield BadInput(f"{field}.task", f"no task has the id {link.task!r}", "Give a task this `id`")


def presentation_problems(wanted: PullRequestSpec) -> Iterator[BadInput]:
    if len(wanted.title) > MAX_TITLE_CHARS or "\n" in wanted.title:
        yield BadInput(
            "pull_request.title", f"it is not a single line of up to {MAX_TITLE_CHARS} characters", "Cut it"
        )
    if len(wanted.body) > MAX_BODY_CHARS:
        yield BadInput("pull_request.body", f"it has more than {MAX_BODY_CHARS:,} characters", "Cut it")
    for key, names, pattern, remedy in (
        ("labels", wanted.labels, _LABEL, "Give each label separately, without commas"),
        ("reviewers", wanted.reviewers, _REVIEWER, "Give each LOGIN or ORG/TEAM separately, without @"),
    ):
        if len(names) > MAX_NAMES:
            yield BadInput(f"pull_request.{key}", f"it has more than {MAX_NAMES} names", "Give fewer")
        for i, name in enumerate(names[:MAX_NAMES]):
            if not pattern.fullmatch(name):
                yield BadInput(
                    f"pull_request.{key}[{i}]", f"{name[:MAX_TITLE_CHARS]!r} is not a name", remedy
                )


def check_ci_allowed(ci: CiSpec | None, *, allows_ci: bool) -> None:
    """Raise `BadInput` if the operator's setting forbids CI as the last check."""
    if ci is not None and not allows_ci:
        reason = "this fleet forbids it with CONVOY_ALLOW_CI=false"
        raise BadInput("pull_request.ci", reason, "Start a job without --ci, or ask the fleet's operator")


def check_merge_allowed(spec: JobSpec, *, allows_merge: bool) -> None:
    """Refuse a new job with `--merge` if the operator forbids that. Earlier work goes on, unmerged."""
    ci = ci_of(spec)
    if ci and ci.merge and not (allows_merge or spec.purpose.is_continuation):
        reason = "this fleet forbids it with CONVOY_ALLOW_MERGE=false"
        raise BadInput("pull_request.ci.merge", reason, "Use --ci instead, or ask the fleet's operator")


def ci_problems(ci: CiSpec) -> Iterator[BadInput]:
    if ci.merge_method not in ("", "squash", "merge", "rebase"):
        reason = f"unknown method {ci.merge_method[:MAX_TITLE_CHARS]!r}"
        yield BadInput("pull_request.ci.merge_method", reason, "Give squash, merge or rebase")
    for key, number, least, most in (
        ("deadline_seconds", ci.deadline_seconds, 1, MAX_CI_SECONDS),
        ("rounds", ci.rounds, 0, MAX_CI_ROUNDS),
    ):
        if not least <= number <= most:
            yield BadInput(f"pull_request.ci.{key}", f"{number} is out of range", f"Give {least} to {most:,}")
    for key, names in (("checks", ci.checks), ("trust", ci.trust)):
        field = f"pull_request.ci.{key}"
        if len(names) > MAX_CI_NAMES:
            yield BadInput(field, f"it has more than {MAX_CI_NAMES} names", "Give fewer")
        for i, name in enumerate(names):
            if not name.strip() or len(name) > MAX_CI_NAME_CHARS or "\n" in name:
                reason = f"it is not a single line of 1 to {MAX_CI_NAME_CHARS} characters"
                yield BadInput(f"{field}[{i}]", reason, "Give the name as the forge shows it")


def _remote_problems(repository: str, remote: str, fork: str) -> Iterator[BadInput]:
    try:
        if not isinstance(locate(repository), Remote):
            return  # the names of its remotes are checked when it is read
        is_url = isinstance(locate(remote or repository), Remote)
    except BadInput as error:
        yield BadInput("pull_request.remote", error.reason, error.remedy)
        return
    if not is_url:
        reason = f"{remote!r} is not a URL, and a repository that is given as a URL has no named remotes"
        yield BadInput("pull_request.remote", reason, "Give the URL of the repository for the pull request")
    if fork:
        remedy = "Give the fork's URL as `repository`, and the original's as `pull_request.remote`"
        reason = "`repository` is a URL, so the branch is pushed there, and not to another fork"
        yield BadInput("pull_request.fork", reason, remedy)
