"""The changes of a result that are carried onto the tip of the user's branch."""

import msgspec

from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.reports import AgentReport

NO_CHANGE = 0
"""The change number of work that is in place already, and that its author only has to mend."""


class ResolvedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file in a commit with which a person has resolved conflicts, and the goals' changes of the file."""

    path: str
    is_resolved: bool
    """False if only the goals have edited it."""
    lacking: tuple[int, ...]
    """Its changes that are to be carried."""
    others: tuple[int, ...]
    """Its changes that were undone, or are in place."""


class CarriedResolution(msgspec.Struct, frozen=True, kw_only=True):
    """A commit in which a person has merged goals of a result with the user's branch, resolving conflicts."""

    commit: str
    onto: str
    """The commit of the user's branch that it builds on."""
    files: tuple[ResolvedFile, ...]
    may_join: bool = False
    """It holds further changes, and git has not yet tried all of them at once."""
    is_whole: bool = False
    """All of them are carried at once, since this one does not fit alone."""


class CarriedChange(msgspec.Struct, frozen=True, kw_only=True):
    """A change of a result that has to be redone in a new workspace, on the tip of the user's branch.

    It has all that its author needs if git can't merge it, or if it fails the check there.
    """

    workspace: str
    """The workspace that holds the change."""
    change: int
    paths: tuple[str, ...]
    """The files whose edits are carried. The other edits were undone, or are in place."""
    job_id: str
    """The job in which the change was first made; empty if a person made it."""
    author: TaskSpec
    """The role, the goal and the scope of its author."""
    continues: tuple[str, ...] = ()
    """The finished tasks of its goal, the latest first."""
    messages: tuple[UserMessage, ...] = ()
    """The user's messages that the author has read."""
    cause: str = ""
    """The new commits of the user's branch, as a message to the author."""
    earlier: tuple[int, ...] = ()
    """The goal's earlier changes that this one has revised. Their net change is carried."""
    commits: str = ""
    """A line for conflict markers that names those of the commits which have edited `paths`."""
    revisions: tuple[int, ...] = ()
    """The changes by which later jobs have revised this one. They join it only if it does not fit alone."""
    resolution: CarriedResolution | None = None
    """A person's version of the change, which replaces its edits in the resolved files."""
    report: AgentReport | None = None
    """The author's report on its goal."""
    is_first: bool = False
    """It has to pass the check without the other goals."""
    may_stack: bool = False
    """It may be merged onto the changes that wait for the gate, and share their run of the check."""
    follows_choice: bool = False
    """The user has dropped or reordered goals, so the files differ not only by new commits."""
    reads_meetings: bool = False
    """If the new commits have changed one of its functions, its author reads the merge before it lands."""
    follows_false_pass: bool = False
    """It is carried only because the result has passed with caches, and has failed from scratch."""

    @property
    def numbers(self) -> tuple[int, ...]:
        return (*self.earlier, self.change)

    @property
    def goal_key(self) -> str:
        """The key of the change's goal: the id of the goal's first task, or else `WORKSPACE#CHANGE`."""
        if self.continues:
            return self.continues[-1]
        return f"{self.workspace}#{self.change}"

    @property
    def delivered(self) -> int:
        """The number of the last message that the author has read."""
        if self.messages:
            return self.messages[-1].number
        return 0
