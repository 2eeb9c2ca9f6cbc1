"""One round of a coding agent that plans: the first plan, a revision for the user, or a further turn."""

import asyncio
from functools import partial

from msgspec.structs import replace

from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.planning.width import width_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import DEFAULT_AGENTS
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.results import Planned
from codeconvoy.schemas.tasks import PlanWork
from codeconvoy.workers.agents.contract import Plan
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns, Tools
from codeconvoy.workers.coding.rounds.answer_file import AnswerFile
from codeconvoy.workers.coding.rounds.briefing import read_own_job
from codeconvoy.workers.coding.rounds.drafts import storing_draft
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.plan_changes import NO_CHANGES, parse_changes, progress_message
from codeconvoy.workers.coding.wording.plan_format import REVISE, encode_plan, parse_plan, plan_message
from codeconvoy.workers.runtime.projection.task_records import latest_draft
from codeconvoy.workers.tasks.agent_work.proposals import proposal_of
from codeconvoy.workers.tasks.redact_results import redact_payload


async def write_plan(work: PlanWork, runs: AgentRuns) -> Proposed:
    """Run the agent until it has written a valid answer. Its edits of the checkout are discarded."""
    tools = runs.tools
    task = runs.task
    draft = await latest_draft(tools.records, task)
    earlier = _read_plan(draft, task.role, work.roles)
    is_paid = earlier is not None and work.progress is None and earlier.delivered == task.last_message
    if earlier and is_paid:  # a retry does not pay for the plan again
        return proposal_of(task, Plan(earlier.tasks), earlier, tools.agent_id, task.after)
    async with runs.open() as run:
        if draft and earlier:
            if draft.session:
                run.conversation.restore(draft.session)
            run.inbox.taken = earlier.delivered
        answer = await _ask(run, work, tools, earlier)
        reason = (run.summary or run.output).removeprefix("REASON:").strip()
        planned = replace(answer, summary=reason, delivered=task.last_message)
        usage = Plan(planned.tasks, run.usage)
        proposed = proposal_of(task, usage, planned, tools.agent_id, run.checkout.snapshot)
        session = await asyncio.to_thread(run.conversation.read, {})
    record = tools.writer.record(task, redact_payload(proposed, tools.redact))
    draft = StoredResult(proposal=record, is_draft=True, session=session)
    async with storing_draft(partial(tools.writer.store_draft, draft), task.task_id, ends=0):
        return proposed


async def _ask(run: AgentRun, work: PlanWork, tools: Tools, earlier: Planned | None) -> Planned:
    job = await read_own_job(tools.jobs, run.task) if tools.jobs else None
    width = await _read_width(tools, job, work)
    first = AnswerFile("plan", partial(parse_plan, roles=work.roles))
    preflight = preflight_of(job) if job and work.progress is None else None
    description = plan_message(run.task, work.roles, run.briefing, first.path, width, preflight)
    if (progress := work.progress) is not None:
        # Only a planner that has no conversation gets the description again.
        description = paragraphs(description, progress.contract and f"Your contract:\n{progress.contract}")
        further = AnswerFile("plan", partial(parse_changes, progress=progress, roles=work.roles))
        known = set(map(str, run.conversation.select_known(job.notes.entries if job else ())))
        new_notes = tuple(note for note in progress.notes if note not in known)
        request = progress_message(replace(progress, notes=new_notes), further.path, width)
        return await further.ask(run, description, request=request, earlier=NO_CHANGES)
    if earlier is None:
        return await first.ask(run, description)
    return await first.ask(
        run, description, request=REVISE.format(path=first.path), earlier=encode_plan(earlier)
    )


async def _read_width(tools: Tools, job: JobState | None, work: PlanWork) -> int:
    if job is None:
        return DEFAULT_AGENTS
    queues = [queue_name(role, job.pool) for role in work.roles]
    return width_of(job, await tools.slots.count(queues) if tools.slots else 0)


def _read_plan(draft: StoredResult | None, planner: str, roles: tuple[str, ...]) -> Planned | None:
    """Return the plan of a draft, unless a retry has chosen other agents."""
    match draft and draft.proposal.payload:
        case Proposed(role=role, result=Planned() as plan) if role == planner:
            return plan if all(step.role in roles for step in plan.tasks) else None
    return None
