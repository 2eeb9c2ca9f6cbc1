"""The request that an agent write a project's settings, and the settings that have passed their trial."""

from typing import Self

import msgspec

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.services import ServiceSpec


class ProjectSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The keys of convoy.toml that an agent may write. A job has fields of the same names."""

    prepare: str = ""
    prepare_inputs: tuple[str, ...] = ()
    check: ProjectCheck = ""
    check_report: str = ""
    services: dict[str, ServiceSpec] = {}

    @classmethod
    def of(cls, source: object) -> Self:
        """Return the settings of a job, or of a convoy.toml."""
        return cls(**{name: getattr(source, name) for name in cls.__struct_fields__})


class SetupRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to find a project's settings, such as its check, with the settings detected so far.

    An agent starts only if neither the detected settings nor those of an earlier setup work.
    """

    detected: ProjectSettings = ProjectSettings()
    shortfall: str = ""
    """The reason why the detected settings are not enough; empty if they are yet to be tried."""
    replaced: ProjectSettings | None = None
    """The settings that the user wants replaced. They are not offered again."""
    main_worktree: str = ""
    """Set in a linked worktree, which shares the kept settings of the main one."""

    def known_to_author(self, written: ProjectSettings) -> tuple[ProjectSettings | None, ...]:
        """Return the settings that the agent had already seen when it answered this request with `written`.

        If a user later wants one of these replaced, the agent's answer can be reused.
        """
        services = self.detected.services | written.services  # `convoy init --force` keeps them
        detected_again = msgspec.structs.replace(self.detected, services=services)
        return self.replaced, self.detected, detected_again


class CheckCounts(msgspec.Struct, frozen=True, kw_only=True):
    """The tests in the report of one run of a check."""

    passed: int = 0
    failed: int = 0
    skipped: int = 0

    def __str__(self) -> str:
        failed = f"{self.failed:,} failed, " if self.failed else ""
        return f"{self.passed:,} passed, {failed}{self.skipped:,} skipped"


class CheckWrites(msgspec.Struct, frozen=True, kw_only=True):
    """The files that one run of a check has written, without those that git ignores."""

    rewritten: dict[str, Entry | None] = {}
    """The new entry of each committed file that it has changed; None if it has deleted the file."""
    created: tuple[str, ...] = ()
    """Its new files."""


class ProjectSetup(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that were found for a project, with the results of their trial run."""

    settings: ProjectSettings
    counts: CheckCounts | None = None
    seconds: float = 0.0
    """The time of the check."""
    scratch_seconds: float = 0.0
    """The time of `prepare` and the check together."""
    broken_file: str = ""
    """The file in which the check has noticed a planted bug; empty for detected settings."""
    not_covered: tuple[str, ...] = ()
    """What CI runs and the check does not, according to the agent."""
    missing_programs: tuple[str, ...] = ()
    """The programs that the worker lacks for that rest, according to the agent."""
    projects: tuple[str, ...] = ()
    """The projects that the folder had when the agent read it."""
    comments: dict[str, tuple[str, ...]] = {}
    """The lines of the agent's comments, by the dotted key of their setting; empty for the whole file."""
