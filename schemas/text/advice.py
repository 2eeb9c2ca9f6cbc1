"""The commands that people are advised to give, and the one formatter that writes them.

A rule returns an `AdvisedCommand`, and its `Audience` decides the spelling:

    the owner's terminal   convoy retry backlog --budget DOLLARS
    a container on Linux   convoy container retry backlog --budget DOLLARS
    a forge                the fleet's operator has to run `convoy retry ann/backlog --budget DOLLARS`
"""

import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

import msgspec

PREFIX_VARIABLE = "ADVISE_CONVOY_CONTAINER"
"""`convoy container` sets this variable if the user's plain commands would not reach the container."""


class AdvisedCommand(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command of `convoy`."""

    verb: str
    subject: str = ""
    """A job, a goal, the URL of a pull request, or `OWNER/GROUP`, with or without `:ROW`."""
    arguments: str = ""
    """The further words, as a shell reads them."""
    comment: str = ""
    """The words after `/convoy` that have the same effect on a forge; empty if none have."""


class Remedy(msgspec.Struct, frozen=True):
    """A command that a user is advised to run, with the words before it, such as `To continue`."""

    purpose: str
    command: AdvisedCommand


class Medium(Enum):
    """Where people type the commands that they are advised: a terminal, `convoy container`, or a forge."""

    TERMINAL = auto()
    CONTAINER = auto()
    FORGE = auto()


@dataclass(frozen=True, slots=True)
class Audience:
    """The people who read an advised command. They decide how it is spelled."""

    medium: Medium
    owner: str = ""
    """The owner whose groups they can name without `OWNER/`."""

    @property
    def program(self) -> str:
        return "convoy container" if self.medium is Medium.CONTAINER else "convoy"

    def write(self, command: AdvisedCommand) -> str:
        """Return a command line. For a forge, whose readers have only a browser, return a clause."""
        subject = command.subject.removeprefix(f"{self.owner}/")
        words = (self.program, command.verb, shlex.quote(subject) if subject else "", command.arguments)
        line = " ".join(filter(None, words))
        if self.medium is not Medium.FORGE:
            return line
        if command.comment:
            return f"comment `/convoy {command.comment}`"
        return f"the fleet's operator has to run `{line}`"

    def explain(self, reason: str, remedies: Iterable[Remedy]) -> str:
        """Return `reason`, followed by a sentence such as `To continue: convoy retry JOB` for each remedy."""
        for remedy in remedies:
            reason = f"{reason.removesuffix('.')}. {remedy.purpose}: {self.write(remedy.command)}"
        return reason


TERMINAL = Audience(Medium.TERMINAL)
FORGE = Audience(Medium.FORGE)


def qualify_group(owner: str, name: str) -> str:
    """Return `OWNER/NAME`, the name by which any user can refer to a group."""
    return f"{owner}/{name}" if owner else name


def advise_tell(goal: str = "TASK") -> AdvisedCommand:
    return AdvisedCommand("tell", goal, '"…"', comment="TEXT")
