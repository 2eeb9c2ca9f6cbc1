"""A job of a group waits, without a task or a deadline, until it is admitted. `group` decides when."""

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state_parts.features import NEVER, Membership
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_facts import GroupChanged, JobAdmitted, JobStatus
from codeconvoy.schemas.messages import new_rule


def join_group(step: Step, *, chooses_workspace: bool) -> None:
    is_continuation = step.spec.retry.job or step.spec.retry.follow_up
    stated_at = 0 if is_continuation else step.timestamp
    membership = Membership(
        group=step.spec.group,
        stated_at=stated_at,
        is_waiting=True,
        chooses_workspace=chooses_workspace,
    )
    step.change(membership=membership, deadline=NEVER)


def admit(step: Step, fact: JobAdmitted) -> None:
    step.change(membership=step.job.membership.updated(is_waiting=False, usd=fact.usd))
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
    membership = step.job.membership
    if membership.group and membership.group.name == fact.group.name and fact.at > membership.stated_at:
        step.change(membership=membership.updated(group=fact.group, stated_at=fact.at))
    if membership.group and fact.unusable is not None:
        step.change(membership=step.job.membership.updated(unusable=fact.unusable))
    if membership.group and fact.pull_request is not None:
        step.change(membership=step.job.membership.updated(pull_request=fact.pull_request))
