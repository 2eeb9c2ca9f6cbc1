"""Refuses arguments that were not meant as goals, before any agent is paid for them."""

import os
import re
import shlex
from collections.abc import Sequence
from itertools import dropwhile

from codeconvoy.orchestrator.actions.project.job_of_goals import check_goal_texts
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.ui.cli.command_table import EVERYDAY
from codeconvoy.orchestrator.ui.cli.goals.files import is_goal_file
from codeconvoy.schemas.errors import BadInput

_WORD = re.compile(r"(?:[^\W\d_](?<![\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u2e80-\ua4cf])|['’])+[,:]?")
"""A word of a language that separates words by spaces. Chinese, Japanese and Thai, among others, don't."""
_CURLY_QUOTES = "“”„‘’«»"
_MISTYPED_OPTION = re.compile(r"[\u2010-\u2015\u2212]+-?[a-z][\w=.-]*")
"""Matches an option whose hyphens a word processor or a chat has turned into another dash."""
_NUMBER = re.compile(r"\$?\d+(?:\.\d+)?")
_YAML = (".yaml", ".yml")
_MAX_QUOTED_CHARS = 200


def check_quotes(arguments: Sequence[str]) -> None:
    """Refuse arguments that look like one goal without its quotes, as in `convoy run Add paging`.

    Names such as `PROJ-12 PROJ-13` are several goals, and so is a capitalised word among quoted goals.

    Raises:
        BadInput: the arguments look like the parts of one sentence.
    """
    if len(arguments) < 2 or is_job_file(arguments[0]):
        return
    _check_options(arguments)
    bare = [argument.strip(_CURLY_QUOTES) for argument in arguments if len(argument.split()) == 1]
    has_words = len(bare) > 1 and any(map(_WORD.fullmatch, bare))
    starts_sentence = _WORD.fullmatch(arguments[0]) and arguments[0].istitle() and arguments[1][:1].islower()
    if has_words or starts_sentence:
        goal = " ".join(arguments).strip(_CURLY_QUOTES)
        quoted = f'"{goal}"' if re.fullmatch(r"[^\"$`\\!]*", goal) else shlex.quote(goal)
        example = f": {quoted}" if len(quoted) <= _MAX_QUOTED_CHARS else ""
        raise BadInput(
            "GOAL",
            f"without quotes, these are {counted(len(arguments), 'goal')}, each with an agent of its own",
            f"Put each goal in quotes{example}. End a goal of one word with a full stop",
        )
    _check_strays(bare, has_sentences=len(bare) < len(arguments))
    _check_files_come_first(arguments)


def _check_files_come_first(arguments: Sequence[str]) -> None:
    """Refuse `"Fix typos in" *.md`, which would pay an agent for each file."""
    if stray := next(filter(is_goal_file, dropwhile(is_goal_file, arguments)), None):
        raise BadInput(
            "GOAL",
            f"{stray!r} would be a goal, with an agent of its own",
            "If you mean that, put it before the others. Otherwise name it in the quotes, or use --attach",
        )


def _check_options(arguments: Sequence[str]) -> None:
    if option := next(filter(_MISTYPED_OPTION.fullmatch, arguments), None):
        raise BadInput("GOAL", f"{option!r} begins with a dash that is not a hyphen", "Type the option again")


def _check_strays(bare: Sequence[str], *, has_sentences: bool) -> None:
    """Refuse the rest of a value, as in `--check make test`, and the files that a shell made of a glob."""
    for word in bare if has_sentences else ():
        is_other_file = os.path.exists(word) and not is_goal_file(word)
        if is_other_file or (_WORD.fullmatch(word) and word.islower()):
            raise BadInput(
                "GOAL",
                f"{word!r} would be a goal, with an agent of its own",
                "Put each goal and each option's value in quotes. End a goal of one word with a full stop",
            )


def check_goals(goals: Sequence[str]) -> None:
    """Refuse goals that no agent could understand: an empty one, a job file, a number or a command."""
    check_goal_texts(goals)
    for goal in goals:
        if is_job_file(goal) or (os.path.exists(goal) and not os.path.isdir(goal)):
            remedy = f"For a job file, leave out --agent. For a goal, use: convoy run - < {shlex.quote(goal)}"
            raise BadInput("GOAL", f"{goal!r} is a file, not a goal", remedy)
        if goal.endswith(_YAML) and len(goal.split()) == 1:
            raise BadInput("JOB.yaml", f"there is no file {goal!r}", "Check the path, and leave out --agent")
        if _NUMBER.fullmatch(goal):
            remedy = "Put its option before it, as in --issue 12 --issue 15"
            raise BadInput("GOAL", f"{goal!r} is a number, not a goal", remedy)
        if goal == "help":
            raise BadInput("GOAL", "'help' is not a goal", "See `convoy help run`")
        if any(goal in commands for commands in EVERYDAY.values()):
            raise BadInput("GOAL", f"{goal!r} is a command, not a goal", f"Leave out `run`: convoy {goal}")


def is_job_file(argument: str) -> bool:
    return argument.endswith(_YAML) and os.path.exists(argument)
