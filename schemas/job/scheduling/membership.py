"""Keeps a job waiting until its group, or its owner's queue, admits it.

The job has no task and no deadline meanwhile.

The job's log also stores users' requests for its target, since a job whose target was dropped must not push.
`schemas.group.life` decides what else follows from those requests.
"""

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state_parts.features import NEVER, Membership
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_facts import GroupChanged, JobAdmitted, JobStatus, JobSubmitted, TargetChanged
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.old_logs.group_copies import count_changes
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.parts.messages import new_rule
from codeconvoy.schemas.parts.ticket_records import IssueProgress


def join_group(step: Step, fact: JobSubmitted) -> None:
    membership = Membership(
        group=step.spec.group,
        stated_at=0 if _copies_limits(step.spec, fact) else step.timestamp,
        is_waiting=True,
        chooses_workspace=fact.chooses_workspace,
        cause=fact.cause,
        planned_version=fact.version,
        version=0 if step.spec.purpose.is_continuation else fact.version,
    )
    step.change(membership=membership, deadline=NEVER)


def _copies_limits(spec: JobSpec, fact: JobSubmitted) -> bool:
    """A copy of the group's limits must not undo a change that was made while its job was on the way."""
    is_from_intake = spec.issue is not None and spec.group is not None and spec.group.asked_usd is not None
    return is_from_intake or spec.purpose.is_continuation or fact.cause is not None


def join_queue(step: Step, fact: JobSubmitted) -> None:
    membership = Membership(
        is_waiting=True, chooses_workspace=fact.chooses_workspace, queued_at=fact.queued_at
    )
    step.change(membership=membership, deadline=NEVER)


def admit(step: Step, fact: JobAdmitted) -> None:
    step.change(membership=step.job.membership.updated(is_waiting=False, usd=fact.usd))
    if fact.version is not None:
        _note_change(step, version=fact.version)
    step.restart_deadline()
    added = [new_rule(text) for text in dict.fromkeys(fact.rules) if text not in step.job.rule_texts]
    try:
        check_rules((*step.job.rules, *added))
    except BadInput as error:
        step.ends(JobStatus.FAILED, f"with the rules of its group, {error.reason}")
    else:
        inbox = step.job.inbox
        step.change(inbox=inbox.updated(rules=(*inbox.rules, *added)))


def on_group_changed(step: Step, fact: GroupChanged) -> None:
    """Fold a `GroupChanged` fact. Only logs before 0.8.0 have it: a group now has its own Kafka key."""
    membership = step.job.membership
    if membership.group is None:
        return
    if membership.group.name == fact.group.name and fact.at > membership.stated_at:
        membership = membership.updated(group=fact.group, stated_at=fact.at)
    membership = membership.updated(
        old_copies=membership.old_copies.after(fact),
        pull_request=fact.pull_request or membership.pull_request,
        changes=membership.changes + count_changes(fact),
    )
    step.change(membership=membership)


def on_target_changed(step: Step, fact: TargetChanged) -> None:
    membership = step.job.membership
    if membership.group is None:
        return
    if fact.finished is not None:
        step.change(membership=membership.updated(finished=fact.finished))
        return
    if fact.merge_switch is not None:
        step.change(pull=step.job.pull.updated(merge_switch=fact.merge_switch))
        return
    if fact.settled:
        step.change(membership=membership.updated(settled=fact.settled))
        return
    if fact.shown_state or fact.progress != IssueProgress():
        progress = membership.progress.joined(fact.progress)
        _note_change(step, progress=progress, shown_state=fact.shown_state or membership.shown_state)
        return
    if fact.wanted_spec is not None and fact.wanted.number > membership.wanted.number:
        _note_change(step, wanted=fact.wanted, wanted_spec=fact.wanted_spec)
    request = fact.request if _replaces(fact.request, membership.request) else membership.request
    _note_change(
        step, request=request, problem=fact.problem, is_applied=membership.is_applied or fact.is_applied
    )


def _replaces(request: TargetRequest, earlier: TargetRequest) -> bool:
    if request is TargetRequest.SERVED:
        return earlier is TargetRequest.UPDATE
    return request is not TargetRequest.NONE and earlier is not TargetRequest.DROP


def _note_change(step: Step, **fields: object) -> None:
    membership = step.job.membership
    step.change(membership=membership.updated(changes=membership.changes + 1, **fields))
