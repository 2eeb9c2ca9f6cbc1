"""Words the goal of a campaign's task. Its first line is also the title of the task's commit."""

from textwrap import indent

from codeconvoy.schemas.campaign_records import Share
from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.results import Worked

_LIST_AGAIN = (
    "To list them again, run this from the top of the repository. It also lists the problems of other tasks."
)


def count_of(number: int, noun: str = "problem") -> str:
    return f"{number:,} {noun}{'s' * (number != 1)}"


def describe_left(start: int, left: int, risen: int) -> str:
    """Compare a count with the first one, and with the problems that fixes have revealed since."""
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


def goal_of(spec: JobSpec, share: Share, earlier: TaskState | None) -> str:
    """Return the goal of a share's task. `earlier` is the task that has failed on its problems."""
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
    failure = f"An earlier attempt has failed: {why_unfixed(earlier)[:MAX_CAUSE_CHARS]}" if earlier else ""
    return "\n\n".join(filter(None, (title_of(share), spec.goal.strip(), listed, failure)))


def why_unfixed(state: TaskState) -> str:
    answer = state.result.summary.strip() if isinstance(state.result, Worked) else ""
    return state.reason or ("its agent changed nothing" + (f", and said: {answer}" if answer else ""))
