"""The plan of a job: its steps and their order, its revisions, and the planner's verdict.

Every front end only prints this view. Each step is also a goal, whose details are in `goals`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.schemas.job.plan_outline import UNLISTED
from codeconvoy.schemas.job.scheduling.plan_steps import steps_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.plan_records import PlanRevision, PlanVerdict, StepState, StepStatus
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.titles import title_of

WITHDRAWN = "withdrawn by the planner"
_NAMES_SHOWN = 12


@dataclass(frozen=True, slots=True)
class PlanView:
    """A job's plan: its steps, their order, its revisions, and the planner's verdict.

    Its texts come from the planner, and are not escaped.
    """

    steps: tuple[StepStatus, ...]
    """The steps, also those that were withdrawn or declined, and those of the jobs that a retry continues."""
    stages: tuple[tuple[str, ...], ...]
    """The ids of the steps that can run at once. A step comes one stage after the last step that it needs."""
    longest_chain: tuple[str, ...]
    """The ids of the most steps that have to run one after another."""
    sets: tuple[tuple[str, ...], ...]
    """The ids of the steps that are checked and merged together, for each such set."""
    contract: str
    """The text that every step gets."""
    doubts: str
    """The message that the planner wrote with its first plan, such as what it has assumed."""
    parallel: int
    """The job's limit of agents; 0 if it has none."""
    activity: str
    """What the planner does now, or waits for, after the first plan; otherwise empty."""
    revisions: tuple[PlanRevision, ...]
    """The planner's changes of the running plan, the oldest first."""
    verdict: PlanVerdict | None
    """The planner's conclusion; absent until the plan has ended, and if the job has no planner."""

    @property
    def order(self) -> list[str]:
        """Sentences on the order of the plan's steps; none if it has only one step.

        They name the steps that run at once, the longest chain, and the steps that are checked together.
        """
        if sum(map(len, self.stages)) < 2:
            return []
        limit = f" ({self.parallel} at a time)" if 0 < self.parallel < max(map(len, self.stages)) else ""
        chain = f"{counted(len(self.longest_chain), 'step')}: {' → '.join(self.longest_chain)}"
        return [
            f"At once{limit}: {'; then '.join(map(_list_names, self.stages))}",
            f"The longest chain has {chain}" if self.stages[1:] else "No step waits for another",
            *(f"Checked and merged together: {_list_names(members)}" for members in self.sets),
        ]

    @property
    def progress(self) -> str:
        """A phrase such as `2 of 5 steps left: api, docs`."""
        wanted = [step for step in self.steps if step.state.is_wanted]
        if left := [step.id for step in wanted if step.state is not StepState.DONE]:
            return f"{len(left)} of {counted(len(wanted), 'step')} left: {_list_names(left)}"
        return "no step is left"


def has_plan(job: JobState) -> bool:
    """Return whether a job's tasks are shown as the steps of a plan.

    They are if a planner splits the job's goal, or if the job file has a `contract`, which is a text that all
    steps get.
    """
    if job.spec is None or job.spec.setup:
        return False
    is_from_file = job.spec.contract and job.spec.outline != UNLISTED and not job.purpose.is_continuation
    return bool(job.planner or job.spec.plan_only or is_from_file)


def plan_of(job: JobState) -> PlanView | None:
    """Return a job's plan, also one that waits for its user; None if there is none yet."""
    if job.spec is None or not (has_plan(job) or job.waiting_planner):
        return None
    waiting = job.waiting_planner.waiting_plan if job.waiting_planner else None
    own = [step.describe() for step in steps_of(job)]
    own = own or list(_describe_unstarted(waiting.tasks if waiting else job.listed_tasks))
    if not (own or job.planning.earlier_steps):
        return None
    wanted = [step for step in own if step.state.is_wanted]
    chains = _find_chains(wanted)
    longest = max(chains.values(), key=len, default=())
    lengths = range(1, len(longest) + 1)
    set_names = dict.fromkeys(step.together for step in wanted if step.together)
    return PlanView(
        steps=(*job.planning.earlier_steps, *own),
        stages=tuple(tuple(name for name, chain in chains.items() if len(chain) == n) for n in lengths),
        longest_chain=longest,
        sets=tuple(tuple(step.id for step in wanted if step.together == name) for name in set_names),
        contract=(waiting.contract if waiting else "") or job.spec.contract,
        doubts=planned.summary if (planned := waiting or job.planned) else "",
        parallel=job.spec.parallel,
        activity=describe_planner(job),
        revisions=job.planning.revisions,
        verdict=job.planning.verdict,
    )


def describe_revision(revision: PlanRevision) -> str:
    """Return a line such as `revision 2 (added tax; withdrew fees): The fee is a tax`."""
    changes = {
        "added": revision.added,
        "rewrote": revision.rewritten,
        "withdrew": revision.withdrawn,
        "wrote to": revision.messaged,
    }
    listed = "; ".join(f"{verb} {_list_names(names)}" for verb, names in changes.items() if names)
    reason = " ".join(revision.reason.split())
    return f"revision {revision.number} ({listed or 'new contract'}): {reason}".removesuffix(": ")


def _describe_unstarted(tasks: Sequence[TaskSpec]) -> Iterator[StepStatus]:
    for number, task in enumerate(tasks, 1):
        yield StepStatus(
            id=task.id or f"#{number}",
            title=title_of(task.goal),
            state=StepState.WAITING,
            needs=task.needs,
            together=task.together,
        )


def _find_chains(steps: Sequence[StepStatus]) -> dict[str, tuple[str, ...]]:
    """Return the longest chain that ends with each step. Needs that are not among `steps` don't count."""
    chains: dict[str, tuple[str, ...]] = {}
    left = {step.id: step.needs for step in steps}
    while ready := [name for name, needs in left.items() if left.keys().isdisjoint(needs)]:
        for name in ready:
            before = max((chains.get(need, ()) for need in left.pop(name)), key=len, default=())
            chains[name] = (*before, name)
    return chains


def describe_planner(job: JobState) -> str:
    planning = job.planning
    if (check := job.tasks.get(planning.check)) and check.status.is_open:
        return "checking the result for the planner"
    turn = job.tasks.get(planning.turns[0]) if planning.turn_count else None
    if turn is None or not turn.status.is_open:
        return ""
    if planning.is_final:
        return "the planner compares the result with the request"
    return "the planner decides whether to change the plan"


def _list_names(names: Sequence[str]) -> str:
    return first_names(names, _NAMES_SHOWN)
