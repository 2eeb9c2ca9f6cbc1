"""What a planner is shown in a further turn, and what it answers. The rules are in `job.planning`."""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.parts.project_setup import CheckCounts


class _Record(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of the records of a plan."""


class StepState(StrEnum):
    """The state of a step, as its planner sees it."""

    WAITING = "waiting"
    """The step has not started."""
    SKIPPED = "skipped"
    """The step has not started, because a step that it needs has failed or was stopped."""
    RUNNING = "running"
    ASKING = "asking"
    """The step's agent waits for an answer from the user."""
    DONE = "done"
    INCOMPLETE = "incomplete"
    """The step has landed, but its agent has declared a part as missing."""
    FAILED = "failed"
    WITHDRAWN = "withdrawn"
    """The planner no longer needs the step."""
    DECLINED = "declined"
    """The user has removed the step from the plan, stopped it or dropped it."""

    @property
    def is_open(self) -> bool:
        return self in (StepState.WAITING, StepState.RUNNING, StepState.ASKING)

    @property
    def is_wanted(self) -> bool:
        """Whether the step still belongs to the plan."""
        return self not in (StepState.WITHDRAWN, StepState.DECLINED)

    @property
    def can_be_rewritten(self) -> bool:
        return self in (StepState.WAITING, StepState.SKIPPED)

    @property
    def is_undone(self) -> bool:
        """Whether the step has ended, and its work is still missing."""
        return self in (StepState.SKIPPED, StepState.INCOMPLETE, StepState.FAILED)

    @property
    def can_be_withdrawn(self) -> bool:
        return self is StepState.WAITING or self.is_undone

    @property
    def takes_messages(self) -> bool:
        return self not in (StepState.ASKING, StepState.WITHDRAWN, StepState.DECLINED)


class StepStatus(_Record, frozen=True, kw_only=True):
    """One step of a plan, at the start of a planner's turn."""

    id: str
    title: str
    state: StepState
    needs: tuple[str, ...] = ()
    together: str = ""
    detail: str = ""
    """The agent's report, or the reason for a failure. Empty if the planner has seen that before."""
    is_earlier: bool = False
    """The step is not one of this job's, so the planner can't change it."""


class CheckState(_Record, frozen=True, kw_only=True):
    """The outcome and the output of a run of the check, as a planner is shown them."""

    passed: bool
    output: str = ""
    counts: CheckCounts | None = None
    steps: tuple[str, ...] = ()
    """The steps that were checked together, and have not landed. Empty: the run was on the result."""


class PlanProgress(_Record, frozen=True, kw_only=True):
    """The state of a plan that is being carried out."""

    steps: tuple[StepStatus, ...]
    is_final: bool = False
    """No step is left, so the planner is asked whether the request is met."""
    checks: tuple[CheckState, ...] = ()
    contract: str = ""
    notes: tuple[str, ...] = ()
    """The user's messages to the job and to its steps, and the agents' notes to each other."""
    written: tuple[str, ...] = ()
    """See `Planning.written`."""


class PlanChanges(_Record, frozen=True, kw_only=True):
    """A planner's answer in a further turn, besides the steps that it adds or rewrites."""

    withdrawn: tuple[str, ...] = ()
    """The ids of the steps that are no longer needed."""
    messages: dict[str, str] = {}
    """A message to the agent of each of these steps. An agent that has ended continues with it."""
    is_met: bool = False
    """The request is met, also without the steps that have failed or are incomplete."""
    missing: str = ""
    """What the result still lacks, and why the planner gives up."""


class PlanRevision(_Record, frozen=True, kw_only=True):
    """One change of a running plan. Steps are named by their ids."""

    number: int
    """Counts the job's revisions from 1."""
    reason: str
    """The planner's own words."""
    added: tuple[str, ...] = ()
    rewritten: tuple[str, ...] = ()
    withdrawn: tuple[str, ...] = ()
    messaged: tuple[str, ...] = ()
    """The steps whose agents have got a message from the planner."""


class PlanVerdict(_Record, frozen=True, kw_only=True):
    """The end of a plan."""

    missing: str = ""
    """Why the request is not met; empty if it is."""
    remarks: str = ""
    """The planner's last message to the user, such as ideas that the request did not ask for."""

    @property
    def gap(self) -> str:
        """The phrase for the job's final reason: `the request is not met`, with what is missing."""
        return f"the request is not met: {self.missing}"


class EarlierPlan(_Record, frozen=True, kw_only=True):
    """The planner and the settled steps of an earlier job's plan, which a retry continues."""

    planner: str
    continues: tuple[str, ...] = ()
    """The planner's tasks in earlier jobs, the latest first."""
    steps: tuple[StepStatus, ...] = ()
    """The steps that the retry does not run."""
    written: tuple[str, ...] = ()
    """See `Planning.written`."""
