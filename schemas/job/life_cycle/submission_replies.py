"""Decides the answer to each record on the topic `submissions` that asks for a job.

A submission has one answer, given once the repository has been read: by then it is known whether the job can
begin. A repeated submission with the same key names the same job, and gets the same answer.

If the job has never reached its repository's host, a later submission with that key starts another job.
"""

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import AnswerSubmission, StartFollowUp, Step
from codeconvoy.schemas.job_facts import JobSubmitted, Submission
from codeconvoy.schemas.job_settings import with_settings
from codeconvoy.schemas.job_spec import JobSpec, complete
from codeconvoy.schemas.old_logs.long_form import in_long_form
from codeconvoy.schemas.tasks import ImportWork

MAX_WAITING = 100
"""The most submissions of one job that can wait for their answer."""
_NEW_KEY = "Use another key for another job"


def on_submission(step: Step, fact: JobSubmitted) -> None:
    """Add a submission to those that wait for the job's answer, or refuse it, or pass it to a new job.

    It is refused at once if, for example, its key was used for a job with other content.
    """
    job = step.job
    submission = fact.submission
    if job.spec is None and not job.ended:
        step.change(submissions=job.submissions.updated(first=submission, unanswered=(submission,)))
    elif has_free_key(job) and submission != job.submissions.first:
        step.commands.append(StartFollowUp(submission, fact.spec, ids.next_job_id(job.job_id)))
    elif (refusal := _refusal_of_another(job, fact)) is not None:
        step.commands.append(AnswerSubmission(submission, refusal))
    elif submission not in job.submissions.unanswered:
        step.change(submissions=job.submissions.updated(unanswered=(*job.submissions.unanswered, submission)))


def has_free_key(job: JobState) -> bool:
    """Return whether a job's key may start a new job, because this one never reached its repository's host.

    That never holds for a follow-up, since each attempt at a follow-up has its own key.
    """
    return job.refusal is not None and job.refusal.is_outage and not job.purpose.is_follow_up


def _refusal_of_another(job: JobState, fact: JobSubmitted) -> Refusal | None:
    """Return the refusal of a later submission, unless it repeats the one that created the job."""
    if fact.submission == job.submissions.first:
        return None
    again = complete(fact.spec)
    if job.imported is not None and job.imported.settings is not None:
        again = with_settings(again, job.imported.settings)
    if job.spec is not None and not _is_same(again, _as_submitted(job, job.spec)):
        if fact.spec.purpose.is_follow_up:
            reason = f"job {job.job_id} continues the task already"
            return Refusal(field="task_id", reason=reason, remedy="Send the message to the task of that job")
        reason = f"it was used for job {job.job_id}, with another content"
        return Refusal(field="key", reason=reason, remedy=_NEW_KEY)
    if (refusal := _refusal_for(job, fact.submission)) is not None:
        return refusal
    if len(job.submissions.unanswered) >= MAX_WAITING:
        reason = f"{MAX_WAITING} submissions under it wait for their answer"
        return Refusal(field="key", reason=reason, remedy="Wait for the answer to one of them")
    return None


def _without_default_budget(spec: JobSpec) -> JobSpec:
    usd = None if spec.budget.is_default else spec.budget.usd
    return msgspec.structs.replace(spec, budget=spec.budget.with_usd(usd or None))


def _is_same(again: JobSpec, first: JobSpec) -> bool:
    """Compare two jobs, ignoring a default owner: the same key may be submitted from another login."""
    if again.goals and again.given and again.given.is_from_command:
        again = in_long_form(again, first)
    again = msgspec.structs.replace(again, is_deadline_given=first.is_deadline_given)  # old logs lack it
    # Old logs lack the default budget, and a ceiling may have come or gone since.
    again, first = _without_default_budget(again), _without_default_budget(first)
    if again.has_default_owner:
        again = msgspec.structs.replace(again, owner=first.owner, has_default_owner=first.has_default_owner)
    # The first job may be from before its overrides were recorded, or before job files took convoy.toml.
    if first.given is None or (again.awaits_settings and not first.given.is_complete):
        again = msgspec.structs.replace(again, given=first.given)
    elif again.given is not None:  # the user's files and the fleet's roles may have changed since
        given = msgspec.structs.replace(first.given, names=again.given.names)
        again = msgspec.structs.replace(again, given=given)
    # Clients before 0.6.0 read these from the remote and from the result, which may have changed since.
    pulled = {*first.retry.pulled_settings, *again.retry.pulled_settings} & {*first.__struct_fields__}
    again = msgspec.structs.replace(again, **{name: getattr(first, name) for name in pulled})
    retry = msgspec.structs.replace(
        again.retry, other_checks=first.retry.other_checks, pulled_settings=first.retry.pulled_settings
    )
    if first.owning_planner:  # it writes the contract
        again = msgspec.structs.replace(again, contract=first.contract)
    return msgspec.structs.replace(again, retry=retry, outline=first.outline) == first


def _as_submitted(job: JobState, spec: JobSpec) -> JobSpec:
    """Return a job's spec as it was before its workspace was chosen."""
    for task in (state.task for state in job.tasks.values()):
        if isinstance(task.work, ImportWork) and task.work.chooses_workspace:
            return msgspec.structs.replace(spec, workspace=task.workspace, ref=task.work.ref)
    return spec


def _refusal_for(job: JobState, submission: Submission) -> Refusal | None:
    """Return why a submission's job could not begin, in the same words each time."""
    refusal = refusal_of(job)
    if refusal is None or has_free_key(job) or submission == job.submissions.first:
        return refusal
    return Refusal(
        field="key",
        reason=f"its job was refused before: {refusal.field}: {refusal.reason}",
        remedy=f"{refusal.remedy}. Then submit it under another key",
    )


def reply(step: Step) -> None:
    """Answer the waiting submissions, once it is known whether the job can begin."""
    job = step.job
    refusal = refusal_of(job)
    is_accepted = job.imported is not None or job.awaits_admission  # its start may be days away
    if job.submissions.unanswered and (refusal is not None or is_accepted):
        step.commands += [
            AnswerSubmission(submission, _refusal_for(job, submission))
            for submission in job.submissions.unanswered
        ]
        # The answer stays, also if the repository is read after all.
        step.change(submissions=job.submissions.updated(unanswered=(), refusal=refusal))


def refuse(step: Step, refusal: Refusal) -> None:
    if step.job.refusal is None and step.job.planned is None:
        step.change(submissions=step.job.submissions.updated(refusal=refusal))


def was_refused(job: JobState) -> bool:
    """Return whether a job's submission was answered with a refusal.

    That never holds for a job that has waited in a group or a queue, since it was accepted at once.
    """
    has_waited = job.membership.group is not None or job.membership.queued_at > 0
    return job.refusal is not None and not has_waited


def refusal_of(job: JobState) -> Refusal | None:
    """Return why a job could not begin; None if it has begun, or may do so yet."""
    if job.refusal is not None:
        return job.refusal
    if job.imported is not None or not (job.ended or job.ends_as is not None):
        return None
    return Refusal(field="job", reason=job.reason, remedy="Submit it again under another key")
