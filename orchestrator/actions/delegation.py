"""Limits the jobs, retries and follow-ups that a user's own coding agent starts in that user's name."""

import math
from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import latest_retry, latest_task, related_jobs
from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.default_budget import DEFAULT_USD
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.cost import job_cost
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_settings import with_budget
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.project_settings.defaults import FILE_NAME

PILOT_TASKS = 3
LEAST_USD = 0.01


def delegated_job(
    spec: JobSpec, usd: float | None, project_usd: float | None, *, is_sandboxed: bool
) -> JobSpec:
    """Return a job that the user's coding agent wants to start, with the limits that apply to such a caller.

    Its budget is `usd`, or else `project_usd`, that of convoy.toml. A campaign gets a pilot that a person
    must approve: its finder can do nothing that the agent of a goal can't, as long as both run in the
    sandbox, but it decides how much work there is.

    Raises:
        BadInput: the budget is above the project's, or a finder would run without a sandbox.
    """
    limit = DEFAULT_USD if project_usd is None else project_usd
    if usd is not None and not LEAST_USD <= usd <= (limit or math.inf):
        source = FILE_NAME if project_usd else "the default budget"
        allowed = f"{source} allows up to {dollars(limit)}" if limit else "it must be positive"
        raise BadInput("budget", f"{usd:g} is out of range: {allowed}", "Leave it out, or ask the user")
    if spec.until and not is_sandboxed:
        remedy = "Ask the user to start the campaign: convoy run --until"
        raise BadInput("until", "CONVOY_UNSANDBOXED is set, so the command may run outside a sandbox", remedy)
    pilot_tasks = PILOT_TASKS if spec.until else 0
    # The caller could commit a higher budget before the git worker reads the file.
    spec = with_budget(spec, usd or project_usd)
    return replace(spec, pilot=pilot_tasks, human=replace(spec.human, wait_for_answers=True))


def key_of_job(spec: JobSpec, head: str) -> str:
    """Return a submission key, so that repeated requests for the same work on commit `head` start one job.

    The budget does not affect the key. It matters whether uncommitted changes are included, but not which:
    the caller goes on editing.
    """
    start = head if spec.ref == "HEAD" else f"{head} with changes"
    work = replace(with_budget(spec, 0), ref=start)
    return ids.derived("delegated", msgspec.json.encode(work).decode())


def delegated_successor(successor: JobSpec, job: JobState, jobs: Sequence[JobState], limit: float) -> JobSpec:
    """Cap the budget of a retry or follow-up that the user's coding agent starts at what is left to spend.

    `job` and all its retries and follow-ups may together spend the first job's budget, and at most `limit`
    dollars. That total is also set on their shared account, since another client may be handing out the same
    rest.

    Raises:
        BadInput: nothing is left, or the retry would skip the approval of a pilot.
    """
    short = job.job_id[:SHORT_ID]
    family = related_jobs(job, jobs)
    if successor.until and job.campaign.pilot is Pilot.WAITING:
        reason = f"no person has approved the pilot of job {short}"
        raise BadInput("job", reason, f"Ask the user to read its diff, and to run: convoy retry {short}")
    first = family[0].spec.budget.usd if family[0].spec else 0
    if not (limit := min(filter(None, (first, limit)), default=0)):
        return successor
    if running := next((member for member in family if not member.ended), None):
        reason = f"job {running.job_id} continues the same work, and holds the rest of its budget"
        raise BadInput("budget", reason, "Wait for that job, and call again")
    if (left := limit - sum(map(job_cost, family))) < LEAST_USD:
        reason = f"job {short} has spent its {dollars(limit)}, with its retries and follow-ups"
        raise BadInput("budget", reason, "Only the user can allow more, with `convoy retry` or `convoy tell`")
    successor = with_budget(successor, min(left, successor.budget.usd or left))
    return replace(successor, retry=replace(successor.retry, account_usd=limit))


def job_with_text(job: JobState, task: TaskState | None, text: str, jobs: Sequence[JobState]) -> str:
    """Detect a repeated message: return the id of the job that already has `text`, or else an empty text.

    Without a `task`, look among the job's rules. With one, compare `text` with the task's last message.
    """
    if task is None:
        job = latest_retry(job, jobs)
        if text in job.rule_texts:
            return job.job_id
        return ""
    job, task = latest_task(jobs, task.task.task_id)
    texts = [
        message.text for message in task.task.messages if not (message.is_rule or message.is_from_planner)
    ]
    # Two questions may well get the same answer.
    if texts[-1:] == [text] and task.question is None:
        return job.job_id
    return ""
