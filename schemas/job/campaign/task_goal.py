"""Words the goal of a campaign's task. Its first line is also the title of the task's commit."""

from collections.abc import Sequence
from textwrap import indent

from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import Share
from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.results import Result, Worked
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS

GROUNDWORK_PROBLEMS = 10
_OPEN_CAUSE = (
    "Another agent is looking for a common cause of such problems, so fix yours where they are, and leave "
    "shared code and settings to that agent."
)

_LIST_AGAIN = (
    "To list them again, run this from the top of the repository. It also lists the problems of other tasks."
)


def count_of(number: int, noun: str = "problem") -> str:
    ending = "" if number == 1 else "s"
    return f"{number:,} {noun}{ending}"


def describe_left(start: int, left: int, risen: int) -> str:
    """Format a campaign's progress, such as `3 of 12 problems left (10 at the start, 2 revealed)`."""
    if risen:
        return f"{left:,} of {count_of(start + risen)} left ({start:,} at the start, {risen:,} revealed)"
    if left > start:  # old logs have no trend
        return f"{count_of(left)} left, after {start:,} at the start"
    return f"{left:,} of {count_of(start)} left"


def title_of(share: Share) -> str:
    if share.equal:
        return f"Fix the cause of {share.equal:,} times {share.problems[0].text!r}"
    first, *others = dict.fromkeys(problem.path for problem in share.problems)
    place = f" in {first}" if first else ""
    more = f" and {count_of(len(others), 'more file')}" if others else ""
    return f"Fix {count_of(len(share.problems))}{place}{more}"


def groundwork_goal(spec: JobSpec, problems: Sequence[Problem], count: int, *, names_sections: bool) -> str:
    """Return the prompt for a campaign's groundwork, the first task for which all others wait.

    The finder has listed `count` problems, and `problems` are the first of them.
    """
    if spec.script:
        return spec.goal
    purpose = (
        "This is the groundwork for other agents, who wait for it and will be shown your diff. Then they "
        f"fix the problems that `{spec.until}` reports, towards this goal:\n{spec.goal.strip()}"
    )
    some = [f"- {problem}" for problem in problems[:GROUNDWORK_PROBLEMS]]
    listed = "\n".join((f"It now reports {count_of(count)}, such as:", *some)) if some else ""
    explain = f"say why under '{Section.BLOCKED}'"
    if not names_sections:
        explain = "end with a line that begins with 'REASON:' and says why"
    limits = (
        "Do only the groundwork. It needs to fix no problem and may reveal new ones, but that command must "
        f"still run to its end. Don't suppress problems. If you can't do the groundwork, {explain}. "
        "Don't claim that there is nothing to do: the others would start without it."
    )
    return "\n\n".join(filter(None, (spec.groundwork.strip(), purpose, listed, limits)))


def goal_of(spec: JobSpec, share: Share, failure: str) -> str:
    """Return the prompt for a campaign's task that is to fix the problems in `share`.

    `failure` is the reason why an earlier task has failed on these problems; empty if none has.
    """
    if share.equal:
        heading = (
            f"`{spec.until}` reports one message {share.equal:,} times, which may have one cause. If so, fix "
            "that cause. If not, fix only these examples:"
        )
    else:
        heading = f"Fix these problems, which `{spec.until}` reports:"
    listed = "\n".join((heading, *(f"- {problem.diagnostic}" for problem in share.problems)))
    if share.command:
        listed += f"\n\n{_LIST_AGAIN}\n\n{indent(share.command.strip(), '    ')}"
    failure = f"An earlier attempt has failed: {failure[:MAX_CAUSE_CHARS]}" if failure else ""
    cause = _OPEN_CAUSE if share.has_open_cause else ""
    return "\n\n".join(filter(None, (title_of(share), spec.goal.strip(), listed, cause, failure)))


def why_unfixed(state: TaskState) -> str:
    return state.reason or why_unchanged(state.result)


def why_unchanged(result: Result | None) -> str:
    answer = result.summary.strip() if isinstance(result, Worked) else ""
    return "its agent changed nothing" + (f", and said: {answer}" if answer else "")
