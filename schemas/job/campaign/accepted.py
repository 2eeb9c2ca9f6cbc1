"""Accepted problems: the false positives that users list in a file, one on each line.

A line accepts one problem, by its file and message. Its line number only chooses among equal problems.
"""

import re
from collections import defaultdict
from collections.abc import Sequence

from codeconvoy.schemas.job.state_parts.campaign_progress import Campaign
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import ACCEPTED_FILE
from codeconvoy.schemas.parts.problems import Problem

_POSITION = re.compile(r":(\d{1,9})(?::\d+)?(?=:|$)")
_CHANGE_OF_FOLDER = re.compile(r"\bcd [^&;]*&&")


def accepting_line(problem: Problem) -> str:
    place = f"{problem.path}:{problem.line}" if problem.line else problem.path
    return " ".join(": ".join(filter(None, (place, problem.text))).split())


def split_accepted(problems: Sequence[Problem], content: str) -> tuple[list[Problem], int]:
    """Return the problems that the file's content does not accept, and the number of the others."""
    # A search finds the lines that quote its matches.
    problems = [problem for problem in problems if problem.path != ACCEPTED_FILE]
    if not content:
        return problems, 0
    candidates = defaultdict[str, list[int]](list)
    for index, problem in enumerate(problems):
        candidates[_parse(accepting_line(problem))[0]].append(index)
    accepted = set[int]()
    for identity, line in map(_parse, content.split("\n")):
        if equal := candidates.get(identity):
            _, nearest = min((abs(problems[index].line - line), index) for index in equal)
            equal.remove(nearest)
            accepted.add(nearest)
    return [problem for index, problem in enumerate(problems) if index not in accepted], len(accepted)


def _parse(entry: str) -> tuple[str, int]:
    """Return what stays the same of a line if its problem moves, and the line number that it names."""
    position = _POSITION.search(entry := entry.strip())
    text = _POSITION.sub("", entry, count=1)
    return "".join(Problem("", text=text).identity[1].split()), int(position[1]) if position else 0


def why_accepted_may_hide(spec: JobSpec, campaign: Campaign) -> str:
    """Return a warning if the finder may stop at an accepted problem, and so miss others; else empty."""
    if campaign.stops_early:
        return "the finder stops early at an accepted problem, and may hide others. Let it run to its end"
    if campaign.accepted and "&&" in _CHANGE_OF_FOLDER.sub("", spec.until):
        return "an accepted problem may keep the command after `&&` from running. Join them with `;`"
    if campaign.accepted and campaign.has_finder_failed:
        return (
            "the finder lists only accepted problems, but fails, so it may have stopped before its end. "
            "Make it run every tool and exit with 0, as in `ruff check; mypy || true`"
        )
    return ""
