"""The finder of a campaign, or of a job that continues a campaign's tasks after its end."""

import re

from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import Finder, Quota
from codeconvoy.schemas.parts.named_checks import shell_line

_TYPE_CHECKER = re.compile(r"\b(?:mypy|pyright|tsc)(?![\w./])")
_CHECKER = re.compile(rf"{_TYPE_CHECKER.pattern}|\b(?:pytest|ruff|eslint|clippy)(?![\w./])")
_SEARCH = re.compile(r"\b(?:[ef]?grep|rg)\b")


def finder_of(spec: JobSpec) -> Finder:
    """Return a job's finder. Its command is empty if the job has none."""
    command = spec.finder
    return Finder(
        command=command,
        prepare=spec.prepare,
        directory=spec.directory,
        services=spec.services,
        prepare_inputs=spec.prepare_inputs,
        is_confined=bool(spec.group and spec.directory),
    )


def quota_of(
    spec: JobSpec,
    claims: tuple[int, ...] = (),
    *,
    is_groundwork: bool = False,
    earlier_lists: tuple[int, ...] = (),
) -> Quota | None:
    """Return the rules by which the gate judges a change with a campaign's finder; None without a finder."""
    finder = finder_of(spec)
    if not finder.command:
        return None
    return Quota(
        finder=finder,
        claims=claims,
        forbids_silencing=spec.forbid_silencing,
        is_groundwork=is_groundwork,
        earlier_lists=earlier_lists,
    )


def is_plain_search(finder: str) -> bool:
    """Return whether a finder only searches the files, and so lists the same without `prepare`."""
    unquoted = re.sub(r"""'[^']*'|"[^"$`]*\"""", "", finder)
    return re.fullmatch(r"(?:git grep|[ef]?grep|rg) [^;&|$`\n]*", unquoted) is not None


def repairs_check(spec: JobSpec) -> bool:
    """Return whether a job's check runs the finder or its tool, and so is expected to fail at first."""
    finder = finder_of(spec).command
    check = shell_line(spec.check)
    if finder and finder in check:
        return True
    before_search = _SEARCH.split(finder)[0]  # a search for a tool's name does not run it
    return not set(_CHECKER.findall(before_search)).isdisjoint(_CHECKER.findall(check))


def campaign_warnings(spec: JobSpec) -> list[str]:
    if not spec.until or spec.setup:
        return []
    if spec.check:
        shared = set(_TYPE_CHECKER.findall(spec.until)) & set(_TYPE_CHECKER.findall(shell_line(spec.check)))
        return [
            f"the check also runs {tool}, so a correct annotation is sent back until its agent has fixed all "
            f"errors that it reveals. Leave {tool} out of --check, and those errors become new tasks"
            for tool in sorted(shared)
        ]
    return [
        "the campaign has no check, and a search or a linter can't prove that the code still works. "
        "Set a check (--check)"
    ]
