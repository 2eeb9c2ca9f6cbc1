"""Plans the job that takes a user's message to the planner of a job that has ended."""

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.scheduling.plan_steps import plan_for_retry, steps_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.steering.conversations import without_answer
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.messages import new_rule
from codeconvoy.schemas.parts.plan_records import StepState


def retry_with_message(job: JobState, text: str) -> JobSpec:
    """Return a retry that has the message as a rule. It leaves out the steps that the user has declined.

    The failed and incomplete steps continue. If there are none, the retry lists the finished steps as done,
    so that it begins with the check and the planner's turn.

    Raises:
        BadInput: no step has begun, or the job's rules would be too long.
    """
    steps = steps_of(job)
    undone = [one for one in steps if one.state in (StepState.FAILED, StepState.INCOMPLETE)]
    if not (listed := undone or [one for one in steps if one.state is StepState.DONE]):
        remedy = f'Continue it with the message: convoy retry {job.job_id} --rule "…"'
        raise BadInput("job_id", "the job has ended without a step that could continue", remedy)
    rules = tuple(dict.fromkeys((*job.rule_texts, text)))
    check_rules(map(new_rule, rules))
    spec = follow_up(job, [without_answer(one.task) for one in listed])
    finished = set() if undone else {one.task_id for one in listed}
    tasks = tuple(replace(task, is_done=task.continues[0] in finished) for task in spec.retry.tasks)
    plan = plan_for_retry(job, {task.continues[0] for task in tasks})
    retry = replace(spec.retry, job=job.job_id, follow_up="", tasks=tasks, rules=rules, plan=plan)
    return replace(spec, retry=retry)
