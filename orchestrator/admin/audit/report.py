"""The outcome of an audit: counts of what was read, and the differences from `proposals`."""

from collections import Counter
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from typing import Any

MAX_KEPT = 1_000
"""The most differences that are kept with their text. All are counted."""


class Check(StrEnum):
    """A kind of check that `convoy audit` makes. Each difference is counted under one of these."""

    LOST = "lost"
    """Every change has its events, its content and its commit; every round has its answer."""
    DOUBLED = "doubled"
    """Nothing is on a log or a branch that does not follow from a proposal."""
    ORDER = "out of order"
    """Changes are numbered without gaps, and each goes on from the one before. Tasks follow their needs."""
    PROJECTION = "projection"
    """The projection in Redis is, byte for byte, what the logs fold to."""
    UNAPPROVED = "unapproved"
    """Under `accept`, each change of an agent is an approved proposal or its clean merge."""
    JOB = "job"
    """A job that has ended has no open task, and is closed."""
    GATE = "gate"
    """Batches land as they were checked, and a branch that was green moves only to green snapshots."""
    UNDONE = "undone"
    """Nothing that others landed while an agent worked is gone after its change, unless it had a notice."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A mismatch that an audit has found."""

    check: Check
    where: str
    """A workspace, a file as `WORKSPACE:PATH`, a job, or a partition."""
    what: str


@dataclass(slots=True)
class Report:
    """The counts of what `convoy audit` has read so far, and the differences that it has found."""

    workspaces: int = 0
    changes: int = 0
    files: int = 0
    """Number of changed files."""
    events: Counter[str] = field(default_factory=Counter)
    """Number of events of each type, without duplicates."""
    repeated: int = 0
    """Events that were written again; readers drop them."""
    answers: int = 0
    """Rounds and jobs that `proposals` has answered."""
    jobs: Counter[str] = field(default_factory=Counter)
    """Number of jobs with each status."""
    tasks: int = 0
    commits: int = 0
    fields: int = 0
    """Number of the projection's fields."""
    dead_letters: int = 0
    found: Counter[Check] = field(default_factory=Counter)
    kept: list[Difference] = field(default_factory=list)

    @property
    def clean(self) -> bool:
        """Whether nothing differs."""
        return not self.found

    def add(self, check: Check, where: str, what: str) -> None:
        self.found[check] += 1
        if len(self.kept) < MAX_KEPT:
            self.kept.append(Difference(check, where, what))

    def as_json(self) -> dict[str, Any]:
        """Return the report as plain values."""
        return {
            "clean": self.clean,
            "counts": {
                "workspaces": self.workspaces,
                "changes": self.changes,
                "files": self.files,
                "events": dict(sorted(self.events.items())),
                "repeated": self.repeated,
                "answers": self.answers,
                "jobs": dict(sorted(self.jobs.items())),
                "tasks": self.tasks,
                "commits": self.commits,
                "projection_fields": self.fields,
                "dead_letters": self.dead_letters,
            },
            "differences": {check.value: self.found[check] for check in Check},
            "first": [asdict(difference) for difference in self.kept],
        }
