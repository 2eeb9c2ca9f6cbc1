"""Refuses arguments that were not meant as goals, before any agent is paid for them."""

import os
import re
import shlex
from collections.abc import Sequence

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.schemas.errors import BadInput

_WORD = re.compile(r"(?:[^\W\d_](?<![\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u2e80-\ua4cf])|['’])+[,:]?")
"""A word of a language that separates words by spaces. Chinese, Japanese and Thai, among others, don't."""
_MAX_QUOTED_CHARS = 200


def check_quotes(arguments: Sequence[str]) -> None:
    """Refuse the words of a goal whose quotes were forgotten.

    Names such as `PROJ-12 PROJ-13` are several goals, and so is a single word among quoted goals.

    Raises:
        BadInput: the arguments look like the parts of one sentence.
    """
    if len(arguments) < 2 or is_job_file(arguments[0]):
        return
    bare = [argument for argument in arguments if len(argument.split()) == 1]
    has_words = len(bare) > 1 and any(map(_WORD.fullmatch, bare))
    starts_sentence = _WORD.fullmatch(arguments[0]) and arguments[0].istitle() and arguments[1][:1].islower()
    if has_words or starts_sentence:
        goal = " ".join(arguments)
        quoted = f'"{goal}"' if re.fullmatch(r"[^\"$`\\!]*", goal) else shlex.quote(goal)
        example = f": {quoted}" if len(quoted) <= _MAX_QUOTED_CHARS else ""
        raise BadInput(
            "GOAL",
            f"without quotes, these are {counted(len(arguments), 'goal')}, each with an agent of its own",
            f"Put each goal in quotes{example}. End a goal of one word with a full stop",
        )


def check_goals(goals: Sequence[str]) -> None:
    """Refuse goals that no agent could understand.

    Raises:
        BadInput: one is empty, is a job file, or asks for help with the command.
    """
    for goal in goals:
        if not goal.strip():
            raise BadInput("GOAL", "one of the goals is empty", "Give each agent something to do")
        if is_job_file(goal):
            remedy = "Leave out --agent: the job file names the roles"
            raise BadInput("GOAL", f"{goal!r} is a file, not a goal", remedy)
        if goal == "help":
            raise BadInput("GOAL", "'help' is no goal", "See `convoy help run`")


def is_job_file(argument: str) -> bool:
    """Return whether an argument is the path of a YAML file."""
    return argument.endswith((".yaml", ".yml")) and os.path.exists(argument)
