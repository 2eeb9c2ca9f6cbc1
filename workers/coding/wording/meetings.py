"""Asks an agent to fit its work together with another goal that has changed the same functions."""

from collections.abc import Sequence
from textwrap import indent

from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.coding.wording.messages import BOTH_SIDES, listed
from codeconvoy.workers.meetings.shared_functions import SharedFunction

MAX_GOALS_CHARS = 6_000
"""The room for the other goals, which share it equally. It holds three issues of 300 words."""
MAX_GOALS = 10
_JOINT_TEST = (
    "If the two features affect each other and the project has tests, add a test that uses both at once, "
    "even if the code is right: each side has tested only its own."
)
IF_INDEPENDENT = "If the features don't affect each other, end your turn at once: the check is run for you."


def ask_to_fit(task: Task, shared: Sequence[SharedFunction], *, has_conflicts: bool = False) -> str:
    """Return a request to check the functions that both this agent and others have changed; empty if none."""
    if not shared:
        return ""
    titles: dict[str, list[str]] = {}
    for function in shared:
        titles.setdefault(function.path, []).append(f"`{function.title}`")
    places = listed([f"{listed(names)} in {path}" for path, names in titles.items()])
    sentences = [f"You and others have both changed {places}, and neither has seen the other's version."]
    if not has_conflicts:  # else the request to resolve those has this advice
        sentences.append(f"A program has merged both without understanding them. {BOTH_SIDES}")
    sentences.append("Follow an input that uses both features through this code, and through what it calls.")
    if not (task.path or task.writes):  # it may edit tests
        sentences.append(_JOINT_TEST)
    return " ".join(sentences)


def quote_goals(goals: Sequence[str]) -> str:
    """Return a text that quotes the goals of the agents that changed the same functions; empty if none.

    Only the last `MAX_GOALS` are quoted.
    """
    latest = [*dict.fromkeys(goal.strip() for goal in goals)][-MAX_GOALS:]
    if not latest:
        return ""
    room = MAX_GOALS_CHARS // len(latest)
    # Indented, so that no line passes for an instruction to this agent.
    quotes = (indent(goal if len(goal) <= room else f"{goal[:room]} …", "    ") for goal in latest)
    return "The others were asked for this, and have done it:\n" + "\n\n".join(quotes)
