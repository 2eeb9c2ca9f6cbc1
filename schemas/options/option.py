"""The form in which an option is declared."""

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import Enum, StrEnum, auto
from types import NoneType
from typing import Any, get_args, get_origin

from codeconvoy.schemas.errors import BadInput


class Panel(StrEnum):
    """The groups of options in a command's help. They appear in the order of their first options."""

    AGENTS = "Agents and limits"
    CAMPAIGN = "Campaigns"
    GROUP = "Many repositories"
    CHECK = "The check"
    REVIEW = "Reviews"
    START = "Starting point"
    PULL_REQUEST = "Pull requests"
    WATCH = "Watching"


class InRetry(Enum):
    """Where a retry, a follow-up or an update takes an option's value from."""

    KEPT = auto()
    """That of the earlier job."""
    REPLACEABLE = auto()
    """That of the earlier job, unless the option is given to `convoy retry`."""
    CHOSEN = auto()
    """The one that `schemas/parts/agent_choice.py` decides for each goal."""
    REREAD = auto()
    """The one that convoy.toml has now, unless the user has given the option."""


class InGroup(Enum):
    """Whether `convoy run --each` takes an option, and whether repeating the command may change its value."""

    CHANGEABLE = auto()
    """A new value applies to all unfinished targets."""
    FIXED = auto()
    """The value can't change."""
    DESTINATION = auto()
    """The value can't change if the group has pull requests."""
    PERMANENT = auto()
    """The option can be added, but not removed."""
    REFUSED = auto()
    """The option is for one repository."""


@dataclass(frozen=True, slots=True)
class Option:
    """A choice that a user makes for a job: with a flag, with a keyword of the client, or in convoy.toml."""

    panel: Panel | None = None
    help: str = ""
    _: KW_ONLY
    metavar: str | None = None
    min: int | None = None
    max: int | None = None
    field: str = ""
    """The field of `JobSpec` to which the value is copied, such as `budget.usd`."""
    convert: Callable[[Any], object] | None = None
    """Returns the field's value for the option's, or raises `BadInput`."""
    decides: tuple[str, ...] = ()
    """The fields that other code derives from the value. An error about them names the option."""
    in_file: str = ""
    """The comment on the key of the same name in convoy.toml; empty: a repository can't set the option."""
    in_retry: InRetry = InRetry.KEPT
    in_group: InGroup = InGroup.CHANGEABLE
    command: str = ""
    """`check` or `prepare`, if the option describes that command. Such options are replaced together."""
    name: str = ""
    """Filled in from the table."""
    types: tuple[Any, ...] = (object, NoneType)
    """The alternatives of the value's type. Filled in from the table."""

    @property
    def flag(self) -> str:
        return flag_of(self.name)

    @property
    def part(self) -> str:
        """The part of a job that has the field, such as `budget`; empty: the job itself."""
        return self.field.rpartition(".")[0]

    @property
    def item_type(self) -> type | None:
        """The type of each value, if the option may be repeated."""
        return next((get_args(kind)[0] for kind in self.types if get_origin(kind) is Sequence), None)

    @property
    def is_negatable(self) -> bool:
        """Whether the option is a switch for which "off" differs from "not given"."""
        return self.types == (bool, NoneType)

    def is_given(self, value: object) -> bool:
        """Return whether a value of this option was given by the user, and so overrides the default.

        An empty value, as in `--check ''`, counts as given if the option uses None for "not given".
        """
        if NoneType in self.types and self.item_type is None:
            return value is not None
        return bool(value)

    def field_value(self, value: object) -> Any:
        if self.convert is None:
            return value
        try:
            return self.convert(value)
        except BadInput as error:
            raise BadInput(self.flag, error.reason, error.remedy) from error


def flag_of(name: str) -> str:
    return f"--{name.replace('_', '-')}"
