"""Decides what a pull request waits for, which is its *stage*, and what the fleet does about it.

After each poll of the forge, `next_step` tries the rules in `TRANSITIONS` in their order. Suppose that a job
with `--ci` has opened a pull request as a draft:

1. The CI check `test` is running. `_has_no_verdict` gives the stage `ci`, without an action.
2. `test` fails. `_may_be_flaky` asks the forge to run it again, which is cheaper than an agent.
3. `test` fails again. `_has_feedback` starts a job that fixes it, and the stage is `fix` while that job runs.
   Once the job has pushed, `_reply_is_due` posts the reply.
4. `test` passes on the new head. `_is_draft` marks the pull request as ready, and the stage is `review`.
5. A reviewer approves. `_waits_for_people` gives the stage `merge`, and `merging` goes on from there.

The stage depends on the pull request's record and on the latest poll, and not on the previous stage. So a
fleet that has missed any number of changes catches up with one poll.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

import msgspec

from codeconvoy.schemas.ids import SHORT_ID
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import ResultFacts, decide_remedy
from codeconvoy.schemas.parts.pull_records import (
    CiOutcome,
    PullMemory,
    PullObservation,
    PullRequestState,
    PullStage,
    RetestOutcome,
    ReviewState,
    Upkeep,
)
from codeconvoy.schemas.pull_request.base_status import choose_status
from codeconvoy.schemas.pull_request.ci_verdict import request_for, required_names
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.pull_request.retest import (
    APPROVED_PRIORITY,
    ASK_AGAIN_MS,
    MERGE_PRIORITY,
    STATUS_NAME,
    UNAPPROVED_PRIORITY,
    describe_retest,
)
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import (
    AskRetest,
    EndDraft,
    PullAction,
    PullStep,
    RepeatChecks,
    RequestReview,
    SendReply,
    ShowStatus,
    StartFix,
    StartUpdate,
)
from codeconvoy.schemas.text.advice import AdvisedCommand, Remedy, advise_tell
from codeconvoy.schemas.text.excerpts import first_names

RESTART_MS = 600_000
"""The wait before a job that could not begin is started again."""
RETITLE_MS = 300_000
"""The time that CI gets to begin another run after a fix has changed only the title."""
MAX_FALSE_STARTS = 6
MAX_PLAIN_MERGES = 30
"""Merges of the base without an agent cost no round, but a base that outruns CI would cause endless ones."""
_NAMED = 5


def next_step(situation: PullSituation) -> PullStep:
    """Return the stage of a pull request, and the fleet's next action for it.

    Of the rules in `TRANSITIONS` that apply, the first one with an action decides, or else the first of all.
    So a conflict that needs a person does not keep a comment from being answered.
    """
    if situation.seen.state is not PullRequestState.OPEN:
        return PullStep(PullStage(situation.seen.state.value))
    if action := _due_retest(situation) or _due_status(situation):  # neither takes time, or waits for CI
        return PullStep(PullStage.CI, action=action)
    if job := situation.record.running:
        return PullStep(job.stage, job.detail)
    steps = [step for transition in TRANSITIONS if (step := transition(situation))]
    is_accepted = steps[0] == PullStep(PullStage.REVIEW) and situation.may_be_merged
    lacks_only_base = situation.is_outdated and (steps[0].stage is PullStage.MERGE or is_accepted)
    if lacks_only_base and (update := _merge_base_if_permitted(situation)):
        return update  # only now, since a push costs a run of CI, and often an approval
    stopped = next((step.stopped for step in steps if step.stopped), "")
    return next((step for step in steps if step.action), replace(steps[0], stopped=stopped))


def remember_weakening(memory: PullMemory, record: PullRecord, seen: PullObservation) -> PullMemory:
    """After a fix has weakened tests, record whether the pull request is a draft, or lacks an approval.

    If it is ready or approved later, that shows that a person has reviewed it after the fix.
    """
    job = record.weakening_fix
    if job is None or record.running:  # neither is read while a job runs
        return memory
    if seen.is_draft:
        memory = msgspec.structs.replace(memory, kept_draft=job.job_id)
    if seen.review is not ReviewState.APPROVED:
        memory = msgspec.structs.replace(memory, unapproved=job.job_id)
    return memory


def remember_draft(memory: PullMemory, record: PullRecord, seen: PullObservation) -> PullMemory:
    """Record whether a person has turned a pull request back into a draft, which the fleet must not undo.

    The only other cause of that is a job that has pushed unfinished work.
    """
    if record.running or seen.state is not PullRequestState.OPEN:  # `is_draft` is not read then
        return memory
    if not seen.is_draft:
        return msgspec.structs.replace(memory, ready_after=record.last_unfinished_id, is_persons_draft=False)
    if memory.made_ready and memory.ready_after == record.last_unfinished_id:
        return msgspec.structs.replace(memory, is_persons_draft=True)
    return memory


def _due_retest(situation: PullSituation) -> AskRetest | None:
    record = situation.record
    retest = situation.retest
    permit = situation.permit
    if retest is None or situation.seen.has_conflict or record.running:
        return None
    if not (permit.may_test and situation.follows_base):
        return None
    if retest == record.retest:
        is_lost = retest.outcome is RetestOutcome.PENDING and situation.now >= retest.asked_at + ASK_AGAIN_MS
        if not (is_lost or (situation.unpassed_retest and situation.may_repeat(retest))):
            return None
    priority = APPROVED_PRIORITY if situation.seen.has_approval else UNAPPROVED_PRIORITY
    if permit.is_in_chain:
        priority = MERGE_PRIORITY
    return AskRetest(record.next_retest(retest.head, retest.base, situation.now, permit.ahead), priority)


def _due_status(situation: PullSituation) -> ShowStatus | None:
    status = choose_status(situation)
    return None if status is None or status == situation.memory.status else ShowStatus(status)


def _is_unpublished(situation: PullSituation) -> PullStep | None:
    if job := situation.record.unpublished:
        return _stop(f"work is not pushed: {job.reason}", _advise_update("After that", job))
    return None


def _push_has_failed(situation: PullSituation) -> PullStep | None:
    link = situation.record.link
    if not link.problem:
        return None
    upkeep = situation.lasting_upkeep
    cause = (link.commit,)
    if upkeep and all(job.cause != cause for job in _updates_of(situation, upkeep, link.commit)):
        step = _round(situation, upkeep, PullStage.FIX, "the push", lambda usd: StartUpdate(cause, usd))
        if step.action:
            return step
    return _stop(link.problem)


def _reply_is_due(situation: PullSituation) -> PullStep | None:
    record = situation.record
    done = {*situation.seen.answered, *situation.memory.replied, *situation.unsent}
    due = [key for key in record.handled if key not in done]
    if due and record.upkeep and not record.link.problem:
        return PullStep(PullStage.FIX, action=SendReply(due[0]))
    return None


def _review_is_due(situation: PullSituation) -> PullStep | None:
    record = situation.record
    if record.upkeep is None or record.link.problem or record.unpublished:
        return None
    if situation.requests or situation.unsent:
        return None
    fixes = {sent.objector: job for job in record.attempts.values() for sent in job.feedback}
    for login in situation.seen.objectors:
        job = fixes.get(login)
        if (
            job
            and job.status is JobStatus.SUCCEEDED
            and situation.memory.asked_again.get(login) != job.job_id
        ):
            return PullStep(PullStage.CHANGES_REQUESTED, action=RequestReview(login, job.job_id))
    return None


def _needs_its_base(situation: PullSituation) -> PullStep | None:
    seen = situation.seen
    is_repaired = any(check.name in situation.memory.red_on_base for check in situation.to_fix)
    lacks_repair = situation.lasting_upkeep and is_repaired and seen.unmerged_base
    # Without a verdict of CI it stays a draft, so nobody would review it, and it would never reach the front.
    verdict = situation.verdict
    is_held = seen.is_ci_held or (seen.has_conflict and situation.is_overdue)
    if lacks_repair or (is_held and verdict.undecided and not verdict.is_running):
        return plan_base_merge(situation)
    return _merge_base_if_permitted(situation) if seen.has_conflict else None


def _fails_on_base(situation: PullSituation) -> PullStep | None:
    retest = situation.retest
    if retest is None or retest.outcome is not RetestOutcome.FAILED or not situation.seen.is_behind:
        return None
    if (step := _merge_base_if_permitted(situation)) is None:
        return None
    failure = describe_retest(retest, situation.record.link.settings.base)
    return replace(step, reason=f"{failure}; {step.reason}")


def _merge_base_if_permitted(situation: PullSituation) -> PullStep | None:
    step = plan_base_merge(situation)
    return step if situation.permit.may_update or not step.action else None


def plan_base_merge(situation: PullSituation) -> PullStep:
    """Return the step that starts a job to merge the base into a pull request, or why none starts."""
    seen = situation.seen
    upkeep = situation.lasting_upkeep
    base = situation.record.link.settings.base
    if upkeep is None or situation.record.link.problem:
        advice = _advise_update("To bring them in", situation.record.jobs[0])
        return PullStep(PullStage.CONFLICT, f"it needs the new commits of {base}", remedies=(advice,))
    work = f"the merge of {base}"
    # If a merge into this head has failed, each further commit of a busy base would pay for that again.
    earlier = _updates_of(situation, upkeep, seen.head)
    cause = (seen.head, seen.unmerged_base or situation.base_tip)
    for job in earlier:
        if job.status is not JobStatus.SUCCEEDED or job.cause == cause:
            return _stop(f"{work} ended {job.status}: {job.reason}")
    merges = [job for job in situation.record.jobs_of(upkeep) if job.is_plain_merge]
    if len(merges) >= MAX_PLAIN_MERGES:
        return _stop(f"{base} has moved again after {len(merges)} merges", _advise_renewal(situation.record))
    return _round(situation, upkeep, PullStage.CONFLICT, work, lambda usd: StartUpdate(cause, usd))


def _may_be_flaky(situation: PullSituation) -> PullStep | None:
    memory = situation.memory
    tried = {*memory.unrepeatable, *(check.name for check in memory.repeated)}
    checks = [check for check in situation.to_fix if check.name not in tried]
    if checks and situation.lasting_upkeep:
        return PullStep(PullStage.CI, action=RepeatChecks(checks))
    return None


def _has_feedback(situation: PullSituation) -> PullStep | None:
    record = situation.record
    if record.upkeep is None or record.link.problem or not situation.requests:
        return None
    new = [request for request in situation.requests if request.key not in record.attempts]
    if not new:
        job = record.attempts[situation.requests[0].key]
        step = _ask_person(f"the last fix ended {job.status}", _advise_continuing(record, job))
        return replace(step, stopped=step.detail)  # `convoy pr fix` prints only that
    work = _listed(request.title for request in new)
    return _round(situation, record.upkeep, PullStage.FIX, work, lambda usd: StartFix(new, usd))


def _lacks_goals(situation: PullSituation) -> PullStep | None:
    if job := situation.record.unfinished_merge:
        problem = f"work may be missing, since the merge of its base ended {job.status}"
        return _ask_person(f"{problem}: {job.reason}", _advise_update("To merge it again", job))
    return None


def _has_new_title(situation: PullSituation) -> PullStep | None:
    record = situation.record
    keys = (request_for(check.name, situation.seen.head).key for check in situation.to_fix)
    job = next(filter(None, map(record.attempts.get, keys)), None)
    if job is None or not record.has_retitled(job):
        return None
    names = _listed(check.name for check in situation.to_fix)
    if situation.now < job.ended_at + RETITLE_MS:
        return PullStep(PullStage.CI, f"the title has changed, so {names} may run again")
    advice = Remedy(
        "Run it again. Or, to set a title",
        AdvisedCommand("publish", _short(record.jobs[0]), "--pr-title TITLE"),
    )
    return _ask_person(f"{names} has not passed since the title was changed", advice)


def _lacks_log(situation: PullSituation) -> PullStep | None:
    record = situation.record
    for check in situation.to_fix:
        request = request_for(check.name, situation.seen.head)
        if sent := record.tried_without_log.get(request.title):
            problem = f"{check.name} still fails, and its log can't be read: {sent.missing_log}"
            command = AdvisedCommand(
                "tell",
                sent.task_id[:SHORT_ID],
                '"Fix this failure" --attach FILE',
                comment="Fix this failure: LOG",
            )
            job = record.attempts[sent.key]
            if job.status is not JobStatus.SUCCEEDED:
                problem += f". Its fix ended {job.status}: {job.reason}"
            return _ask_person(problem, Remedy("Give the agent the log from your CI", command))
    return None


def _is_red(situation: PullSituation) -> PullStep | None:
    record = situation.record
    if not situation.verdict.failed:
        return None
    failed = f"{_listed(check.name for check in situation.verdict.failed)} failed"
    keys = [request_for(check.name, situation.seen.head).key for check in situation.to_fix]
    if keys and all(key in (*record.handled, *situation.seen.answered) for key in keys):
        return _after_fruitless_fix(situation, failed, keys[0])
    if situation.red_on_base:
        stage = PullStage.PERSON if situation.is_overdue else PullStage.CI
        base = record.link.settings.base
        return PullStep(stage, f"{base} fails {_listed(sorted(situation.red_on_base))} too: repair it first")
    if situation.lasting_upkeep:
        awaited = _listed(situation.verdict.undecided) or "its run on the base has not ended"
        return PullStep(PullStage.CI, f"{failed}; {awaited}")
    fix = Remedy("To have it fixed", advise_fix(record))
    return PullStep(PullStage.FIX, failed, remedies=(fix,))


def _after_fruitless_fix(situation: PullSituation, failed: str, key: str) -> PullStep:
    record = situation.record
    job = record.attempts.get(key)
    reason = f"{failed}, and its fix has changed nothing"
    if job and job.status is not JobStatus.SUCCEEDED:
        return _ask_person(f"{reason}. It ended {job.status}: {job.reason}", _advise_continuing(record, job))
    authors = (sent.task_id[:SHORT_ID] for sent in (job.feedback if job else ()) if sent.key == key)
    tell = Remedy(
        "Read the reply, and then push a fix or instruct the agent", advise_tell(next(authors, "TASK"))
    )
    if required_names(situation.seen, record.ci):
        return _ask_person(reason, tell)
    # Every check counts then, also one that no edit can mend, such as a review bot without quota.
    return _ask_person(
        reason, tell, _advise_ci_check("If it need not pass, name the checks that must", record)
    )


def _has_no_verdict(situation: PullSituation) -> PullStep | None:
    verdict = situation.verdict
    if verdict.obstacle:
        return PullStep(PullStage.PERSON, f"{verdict.obstacle}. Then run it again on the forge")
    if verdict.grace:
        return PullStep(PullStage.CI, verdict.grace)
    if not verdict.undecided:
        return None
    if not situation.is_overdue:
        return PullStep(PullStage.CI, _listed(verdict.undecided))
    advice = "Start them on the forge, or name the required ones"
    if red := [check.name for check in situation.seen.checks if check.outcome is CiOutcome.FAILED]:
        advice = f"If the failure of {_listed(red)} is the cause, require that too"
    reason = f"checks have given no verdict: {_listed(verdict.undecided)}"
    return _ask_person(reason, _advise_ci_check(advice, situation.record))


def _has_not_run(situation: PullSituation) -> PullStep | None:
    verdict = situation.verdict
    if situation.record.ci is None or verdict.has_run or verdict.is_without_ci or verdict.may_skip_draft:
        return None
    outcomes = _listed(
        f"{check.name} is {check.outcome}" for check in verdict.counted or situation.seen.checks
    )
    return PullStep(PullStage.PERSON, f"CI has passed no check: {outcomes}. Start it on the forge")


def _lacks_retest(situation: PullSituation) -> PullStep | None:
    record = situation.record
    if (retest := situation.retest) is None:
        return None
    state = describe_retest(retest, record.link.settings.base)
    if retest.outcome is RetestOutcome.FAILED and not situation.seen.is_behind:
        return _ask_person(state, Remedy("Push a fix, or instruct the agent", advise_tell()))
    if situation.seen.requires_retest and situation.memory.status_refusal:
        return PullStep(PullStage.PERSON, f"{STATUS_NAME} is required, but {situation.memory.status_refusal}")
    # Other retests keep the stage, or each commit of the base would notify the submitter twice.
    if retest.outcome is RetestOutcome.PENDING and retest.delays_green and situation.follows_base:
        return PullStep(PullStage.CI, state)
    return None


def _has_weakened_tests(situation: PullSituation) -> PullStep | None:
    seen = situation.seen
    if (job := situation.record.weakening_fix) is None:
        return None
    # A pull request that was ready or approved before does not show that a person has looked.
    is_approved = seen.review is ReviewState.APPROVED
    is_approved_since = is_approved and situation.memory.unapproved == job.job_id
    is_reviewed = situation.is_accepted or is_approved_since or situation.memory.kept_draft == job.job_id
    if is_reviewed and not seen.is_draft:
        return None
    release = "approve or merge it"
    if seen.is_draft:
        release = "mark it as ready"
    elif is_approved:
        release = "approve it again"
    return PullStep(PullStage.PERSON, f"job {_short(job)} has weakened tests: review that, and {release}")


def _is_draft(situation: PullSituation) -> PullStep | None:
    record = situation.record
    seen = situation.seen
    if not seen.is_draft:
        return None
    if record.is_unfinished:
        return _ask_person("its work is unfinished", _advise_continuing(record, record.to_retry))
    is_held = record.link.problem or record.weakening_fix or record.unfinished_merge or record.unpublished
    may_end = record.ci and record.upkeep and not is_held
    is_own = not situation.memory.is_persons_draft and situation.memory.made_ready != seen.head
    verdict = situation.verdict
    if may_end and is_own and verdict.is_accepted:
        return PullStep(PullStage.REVIEW, action=EndDraft(seen.head))
    if record.ci and verdict.may_skip_draft:
        skipped = _listed(verdict.skipped)
        return PullStep(
            PullStage.PERSON, f"CI may have skipped {skipped} because it is a draft: mark it as ready"
        )
    if record.merges and situation.memory.is_persons_draft:
        return PullStep(PullStage.REVIEW, "it is a draft. To have it merged, mark it as ready")
    return PullStep(PullStage.REVIEW, "it is a draft")


def _waits_for_people(situation: PullSituation) -> PullStep:
    match situation.seen.review:
        case ReviewState.CHANGES_REQUESTED:
            return _after_requested_changes(situation)
        case ReviewState.AWAITED:
            return PullStep(PullStage.REVIEW)
    return PullStep(PullStage.MERGE, "" if situation.seen.checks else "no check has reported")


def _after_requested_changes(situation: PullSituation) -> PullStep:
    asked = situation.memory.asked_again
    seen = situation.seen
    if asked and not seen.objectors:  # GitHub keeps its decision until the next review
        return PullStep(PullStage.REVIEW)
    if not seen.comments and (answered := [login for login in seen.objectors if login in asked]):
        advice = f"the comments are answered; ask {_listed(answered)} for another review"
        return PullStep(PullStage.CHANGES_REQUESTED, advice)
    return PullStep(PullStage.CHANGES_REQUESTED)


TRANSITIONS: tuple[Callable[[PullSituation], PullStep | None], ...] = (
    _is_unpublished,  # → person. CI may well pass without that work
    _push_has_failed,  # → fix, or person. Early: the forge shows neither the work nor its checks
    _reply_is_due,  # before the next job, so that a reply names the commit of its own fix
    _review_is_due,  # after the replies, which the reviewer will want to read
    _needs_its_base,  # → conflict, with a permit. Before red checks: the merge starts a new run anyway
    _fails_on_base,  # → conflict, with a permit. The update gives the failure to its author
    _may_be_flaky,  # → ci. Another run is cheaper than an agent
    _has_feedback,  # → fix, or person if the rounds or the money are used up
    _lacks_goals,  # → person. Earlier versions have pushed merges without the goals that conflicted
    _has_new_title,  # → ci, and then person. Without a push, the failed run is shown until CI repeats it
    _lacks_log,  # → person. A second turn without the log would only be another guess
    _is_red,  # → person if the fix has changed nothing; ci while the base is red too
    _has_no_verdict,  # → ci, and person after the deadline. Nobody is paid
    _has_not_run,  # → person. The forge would accept that, but nothing was tested
    _has_weakened_tests,  # → person
    _lacks_retest,  # → ci for a new head; person if it fails although it has the whole base
    _is_draft,  # → review, or person if the work is unfinished
    _waits_for_people,  # → changes requested, review or merge. `merging` goes on from there
)
"""The transitions of an open pull request on which no job works, with the reasons for their order."""


def _round(
    situation: PullSituation,
    upkeep: Upkeep,
    stage: PullStage,
    work: str,
    start: Callable[[float], PullAction],
) -> PullStep:
    """Return the step that starts one more job, if the upkeep's limits allow it."""
    if step := _is_unpublished(situation):  # the job would be paid for, and fail in the same way
        return step
    record = situation.record
    jobs = record.jobs_of(upkeep)
    left_usd = upkeep.usd - record.spent_on(upkeep) if upkeep.usd else 0.0
    renewal = _advise_renewal(record)
    if record.rounds_of(upkeep) >= upkeep.rounds:
        return _stop(f"--rounds is used up. Left: {work}", renewal)
    if record.has_run_out(upkeep):
        last = record.jobs[-1]
        if last.obstacles.ceiling or last.obstacles.spent_group:  # a new upkeep would lift neither
            return _stop(f"the last job ended {last.status}. Left: {work}", _advise_continuing(record, last))
        return _stop(f"--budget is used up. Left: {work}", renewal)
    # A push since then may have removed the cause, so it earns one more try.
    if jobs and not jobs[-1].has_begun and jobs[-1].ended_at >= situation.memory.head_at:
        is_hopeless = len([job for job in jobs if not job.has_begun]) >= MAX_FALSE_STARTS
        if is_hopeless or situation.now < jobs[-1].ended_at + RESTART_MS:
            return _stop(f"no agent could start: {jobs[-1].reason}")
    return PullStep(stage, work, start(left_usd))


def _updates_of(situation: PullSituation, upkeep: Upkeep, head: str) -> list[PullJob]:
    return [job for job in situation.record.jobs_of(upkeep) if job.has_begun and job.cause[:1] == (head,)]


def advise_fix(record: PullRecord, arguments: str = "") -> AdvisedCommand:
    """Return the command `convoy pr fix JOB` for a pull request, to be shown as advice.

    It names a job instead of the URL, since a URL would get an invisible character in a comment.
    """
    return AdvisedCommand("pr fix", _short(record.jobs[0]), arguments)


def _advise_renewal(record: PullRecord) -> Remedy:
    return Remedy("To allow more", advise_fix(record, "--watch"))


def _advise_ci_check(purpose: str, record: PullRecord) -> Remedy:
    return Remedy(purpose, advise_fix(record, "--ci-check NAME"))


def _advise_update(purpose: str, job: PullJob) -> Remedy:
    return Remedy(purpose, AdvisedCommand("update", _short(job)))


def _advise_continuing(record: PullRecord, job: PullJob) -> Remedy:
    if job is record.jobs[-1]:
        return decide_remedy(job.obstacles.add_to(ResultFacts(stopped_job=_short(job))))
    # A later job may have removed its obstacles, and `/convoy retry` would mean that job.
    return Remedy("To continue", AdvisedCommand("retry", _short(job)))


def _ask_person(reason: str, *remedies: Remedy) -> PullStep:
    return PullStep(PullStage.PERSON, reason, remedies=remedies)


def _stop(reason: str, *remedies: Remedy) -> PullStep:
    return PullStep(PullStage.PERSON, reason, stopped=reason, remedies=remedies)


def _listed(phrases: Iterable[str]) -> str:
    return first_names(list(dict.fromkeys(phrases)), _NAMED)


def _short(job: PullJob) -> str:
    return job.job_id[:SHORT_ID]
