"""The records of a campaign: a job whose tasks are made of the problems that a command lists.

No record holds all problems. A worker runs the finder, and answers with their number and the next few tasks.
Other problems appear only as digests.
"""

import msgspec

from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.schemas.parts.services import ServiceSpec

MAX_PROBLEMS = 200_000
"""Problems that one run of a finder may list."""
ACCEPTED_FILE = "convoy-accepted.txt"
"""The file at the top of a repository in which its users list false positives."""


class _Record(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of a campaign's records: immutable, by keyword only."""


class Finder(_Record, frozen=True, kw_only=True):
    """The command that lists a campaign's problems, and where it runs."""

    command: str
    prepare: str = ""
    directory: str = ""
    services: dict[str, ServiceSpec] = {}
    prepare_inputs: tuple[str, ...] = ()
    is_confined: bool = False
    """Problems in files outside `directory` don't count, since the job's agents may not write there."""


class Quota(_Record, frozen=True, kw_only=True):
    """What the gate requires of a campaign's change: it fixes one of its problems, and causes fewer."""

    finder: Finder
    claims: tuple[int, ...] = ()
    """Digests of the identities of the task's problems, or of their common message; may be empty."""
    forbids_silencing: bool = False
    knows_revealed: bool = False
    """The task was sent back with the problems that its fix reveals, and is not sent back for that again."""
    is_groundwork: bool = False
    """The change may configure the finder, and the count may rise."""
    earlier_lists: tuple[int, ...] = ()
    """The latest values of `Found.digest`. The change must not bring one of these lists back."""


class ShareAttempt(_Record, frozen=True, kw_only=True):
    """One task's attempt at some of a campaign's problems, which are stored only as digests."""

    task_id: str
    keys: tuple[int, ...]
    """A digest of each problem. Equal problems of a file are numbered, so their keys differ."""
    number: int = 1
    """Counts the tasks that have had these problems without landing a change, including this one."""


class Share(_Record, frozen=True, kw_only=True):
    """The problems of a campaign that are given to one task."""

    problems: tuple[Problem, ...]
    claims: tuple[int, ...]
    """See `Quota.claims`."""
    keys: tuple[int, ...] = ()
    """See `ShareAttempt.keys`."""
    equal: int = 0
    """The number of problems with one message, if the task is to find their cause. It gets only examples."""
    command: str = ""
    """The command that lists the problems again, from the top of the repository."""
    attempt: int = 1
    follows: str = ""
    """The id of the last task that has failed on these problems."""
    example_claims: tuple[int, ...] = ()
    """Digests of the identities of the examples, if the task is to find a cause."""
    has_open_cause: bool = False
    """Another task is still looking for a common cause of these problems."""


class Demand(_Record, frozen=True, kw_only=True):
    """A campaign's request for new tasks: how many to make, and which problems they must not get."""

    tasks: int = 0
    claims: tuple[int, ...] = ()
    """The claims of the open tasks."""
    failed: tuple[ShareAttempt, ...] = ()
    """The attempts that have landed nothing, the oldest first."""
    max_attempts: int = 2
    causes: tuple[int, ...] = ()
    """Digests of the messages whose common cause was looked for."""
    start: int = 0
    """The number of problems when the campaign began, which decides the size of its tasks; 0: unknown."""
    slow_causes: tuple[int, ...] = ()
    """Digests of the messages whose problems no longer wait for a slow search for their cause."""


class Example(_Record, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The changes that a campaign's agents get as an example: those of its groundwork or of its pilot."""

    workspace: str
    tasks: tuple[str, ...]
    since: int = 0
    until: int = 0
    """The changes come after `since`, and none after `until`. 0: the tasks have landed nothing."""
    is_groundwork: bool = False
    script: str = ""
    """The script that has made the changes, if any."""


class FailedTask(_Record, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A task of an earlier job of a campaign that has not fixed its problems, with the reason."""

    task_id: str
    keys: tuple[int, ...]
    """See `ShareAttempt.keys`."""
    reason: str = ""


class LeftProblem(_Record, frozen=True, kw_only=True):
    """A problem that a campaign has not fixed yet, with the last task that has failed on it."""

    problem: Problem
    task_id: str = ""
    """The last task that has failed on it; empty if none has."""
