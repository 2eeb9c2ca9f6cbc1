"""Interprets Gitea's commit statuses, which are also how its Actions report."""

import re
from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

import msgspec

from codeconvoy.schemas.parts.pull_records import CiOutcome
from codeconvoy.workers.forge.protocol import ForgeCheck

_OUTCOMES = {
    "success": CiOutcome.SUCCEEDED,
    "failure": CiOutcome.FAILED,
    "error": CiOutcome.FAILED,
    "skipped": CiOutcome.SKIPPED,
    "warning": CiOutcome.SKIPPED,
}
_DESCRIBED = {"Has been cancelled": CiOutcome.CANCELLED, "Has been skipped": CiOutcome.SKIPPED}
"""Actions report a cancelled job as a failure, and on older servers a skipped one as a success."""
_PUSH = " (push)"
_JOB_PAGE = re.compile(r"/actions/runs/\d+/jobs/\d+\Z")
_CHOICE = re.compile(r"(?<!\\)\{([^{}]*)\}")
_ESCAPED = re.compile(r"\\([*?\[])|\\(.)")


class StatusJson(msgspec.Struct):
    id: int
    status: str
    context: str
    description: str = ""
    target_url: str = ""

    def convert(self, commit: str) -> ForgeCheck:
        outcome = _DESCRIBED.get(self.description) or _OUTCOMES.get(self.status, CiOutcome.RUNNING)
        return ForgeCheck(
            self.context,
            commit,
            self.target_url,
            self.description,
            outcome=outcome,
            attempt=str(self.id),
            workflow=job_page(self.target_url).partition("/jobs/")[0],
        )


def job_page(url: str) -> str:
    """Return the part of a URL that identifies a job of Actions; empty if it has none."""
    if match := _JOB_PAGE.search(url):
        return match[0]
    return ""


def with_pull_request_names(checks: Sequence[ForgeCheck]) -> list[ForgeCheck]:
    """Return the checks, with a copy of each check `NAME (push)` under the name `NAME (pull_request)`.

    So the checks of a base branch can be compared by name with those of a pull request.
    """
    by_name = {check.name: check for check in checks}
    for check in checks:
        if check.name.endswith(_PUSH):
            name = f"{check.name.removesuffix(_PUSH)} (pull_request)"
            by_name[name] = replace(check, name=name)
    return list(by_name.values())


def required_names(patterns: Sequence[str], checks: Sequence[ForgeCheck]) -> list[str]:
    """Return the names of the checks that match a branch's patterns of required checks.

    A pattern that matches no check is returned itself, so that it counts as a missing check.
    """
    names = set[str]()
    for pattern in patterns:
        names.update([check.name for check in checks if _matches(pattern, check.name)] or [pattern])
    return sorted(names)


def _matches(pattern: str, name: str) -> bool:
    """Match as `fnmatch` does, but with Gitea's `{a,b}` and backslashes."""
    if choice := _CHOICE.search(pattern):
        before = pattern[: choice.start()]
        after = pattern[choice.end() :]
        return any(_matches(before + option + after, name) for option in choice[1].split(","))
    return fnmatchcase(name, _ESCAPED.sub(lambda match: match[2] or f"[{match[1]}]", pattern))
