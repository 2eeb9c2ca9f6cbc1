"""The contract of all agents: what one is shown, and what it may answer.

An agent does the work of a role: a model behind a provider, a rule set, or a program. Agents never touch a
log: they get a `Context` and give an `Answer`, which becomes a proposal.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.agents.model.repo_map.repo_map import RepoMap
from codeconvoy.workers.merge.lines.regions import PartialMerge
from codeconvoy.workers.runtime.projection.protocol import SeenFile


@dataclass(frozen=True, slots=True)
class Intent:
    """Which role has made a change or proposal, and why: its summary and its goal."""

    role: str
    summary: str
    goal: str = ""
    """The goal of its job, if that is known."""


@dataclass(frozen=True, slots=True)
class Merge:
    """A merge conflict in one file, which an agent resolves region by region.

    The first side's version of the file is `Context.file`.
    """

    partial: PartialMerge
    theirs: SeenFile
    """The second side: what a proposal made of the file."""
    intents: tuple[tuple[Intent, ...], tuple[Intent, ...]]
    """The intents of each side, in the order of the log."""


@dataclass(frozen=True, slots=True)
class EarlierWork:
    """What a task has proposed in an earlier round, and the files that its agent was shown then."""

    shown: Mapping[str, SeenFile]
    """The files as its agent was shown them then, by path."""
    made: Mapping[str, SeenFile]
    """The files that its agent edited, in their new version, by path."""
    has_landed: bool
    """The proposal's edits are part of the current files."""
    moved: Mapping[str, tuple[Intent, ...]] = field(default_factory=dict)
    """The intents of the changes that others have made since, by path."""
    summary: str = ""
    tokens: int = 0
    """The number of tokens that the earlier round has used."""


@dataclass(frozen=True, slots=True)
class WholeChange:
    """All files of a change that is tested or reviewed."""

    before: tuple[SeenFile, ...]
    after: tuple[SeenFile, ...]
    """The files after the change, with the same paths and order as `before`."""
    diff: str
    weakened: tuple[CheckFinding, ...] = ()
    report: AgentReport | None = None
    """The report of the change's author."""


@dataclass(frozen=True, slots=True)
class Context:
    """All that an agent is shown: files of one snapshot. It reads nothing else."""

    task: Task
    file: SeenFile
    """The file to edit, to review, to test or to merge."""
    base: SeenFile | None = None
    """The earlier version of the file, with which a review, a test or a merge compares."""
    others: tuple[SeenFile, ...] = ()
    """Further files that the task may write, or names."""
    merge: Merge | None = None
    former: EarlierWork | None = None
    """The task's earlier proposal, if it has made one with edits."""
    map: RepoMap | None = None
    """An outline of the repository, for a model. A hint, and no part of what was read."""
    snapshot: int = 0
    """The last change that the files hold."""
    change: WholeChange | None = None
    """The held proposal that is tested or reviewed. `file` and `base` are then one of its files."""
    test_command: str = ""
    """For a tester, the command that will run its tests; empty: unknown."""
    import_root: str | None = None
    """For a tester of a Python file, the folder from which that is imported; empty: the top."""

    @property
    def kind(self) -> RoleKind | None:
        """The kind of answer that the agent is asked for; None if the task is not for an agent."""
        return kind_of(self.task.work).agent_kind


@dataclass(frozen=True, slots=True)
class FileEdit:
    """New content of one file; None deletes it."""

    path: str
    content: bytes | None


@dataclass(frozen=True, slots=True)
class Edits:
    """An agent's answer to a task that edits files. Empty `files` means that nothing needs to be changed."""

    files: tuple[FileEdit, ...]
    summary: str = ""
    usage: Usage | None = None
    message: str = ""
    """The whole commit message; empty: the summary, or else the goal."""
    reply: str = ""
    """The agent's answer to the user."""


@dataclass(frozen=True, slots=True)
class Vote:
    """A reviewer's vote."""

    approved: bool
    comments: tuple[str, ...] = ()
    usage: Usage | None = None


@dataclass(frozen=True, slots=True)
class Plan:
    """A planner's answer: the tasks into which it has split a goal."""

    tasks: tuple[TaskSpec, ...]
    usage: Usage | None = None


Answer = Edits | Vote | Plan


class Agent(Protocol):
    """Does the work of a role."""

    async def work(self, context: Context) -> Answer:
        """Answer a task. Cancelling the call ends whatever it started.

        Raises:
            AgentError: the task can't be done; `retryable` is true if a retry may help.
        """
        ...

    async def close(self) -> None:
        """Release connections and processes."""
        ...
