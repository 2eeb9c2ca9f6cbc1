"""Has a coding agent read the repository and split a goal into tasks."""

from functools import partial

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import PlanWork
from codeconvoy.workers.agents.coding.answer_file import AnswerFile
from codeconvoy.workers.agents.coding.plan_format import parse_plan, plan_instructions
from codeconvoy.workers.agents.contract import Plan
from codeconvoy.workers.tasks.agent_proposals import proposal_of
from codeconvoy.workers.tasks.coding.runs import AgentRuns


async def plan(runs: AgentRuns) -> Proposed:
    """Run the agent until it has written a valid plan. Its edits of the checkout are discarded."""
    tools, task, work = runs.tools, runs.task, runs.task.work
    assert isinstance(work, PlanWork), "assigned by its kind of work"
    answer = AnswerFile("plan", partial(parse_plan, roles=work.roles))
    parts = (tools.instructions, task.goal, plan_instructions(answer.path, work.roles))
    async with runs.open() as run:
        tasks = await answer.ask(run, "\n\n".join(filter(None, parts)))
        return proposal_of(task, Plan(tasks, run.usage), tools.agent_id, run.checkout.snapshot)
