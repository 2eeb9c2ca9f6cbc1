"""Polls one pull request: reads it from the forge, takes the steps that are due, and returns a report.

`schemas.pull_request.life` decides the steps, such as a reply, a job that fixes CI, or the merge. Only the
pull request's record is kept between two such *visits*. Each reply has a hidden marker, and each job's id is
derived from the work that it continues, so an interrupted visit is simply repeated.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Protocol

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.accepting import word_request
from codeconvoy.orchestrator.actions.pull_requests.failures import read_failure
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback, fetch_uploads
from codeconvoy.orchestrator.actions.pull_requests.observing import (
    ObservedPull,
    ServerTips,
    as_seen,
    observe,
    observe_comments,
)
from codeconvoy.orchestrator.actions.pull_requests.replies import FixOutcome, reply_for
from codeconvoy.orchestrator.actions.pull_requests.threads import key_of
from codeconvoy.orchestrator.actions.tickets.failures import hide_machine
from codeconvoy.orchestrator.upkeep.pull_requests.merging import find_obstacle, merge_tested
from codeconvoy.schemas.errors import BadInput, TooManyJobs
from codeconvoy.schemas.parts.pull_records import (
    CiEvidence,
    CiOutcome,
    CommitStatus,
    OpenRequest,
    PullObservation,
    PullReport,
    PullRequestState,
    PullStage,
    Retest,
)
from codeconvoy.schemas.parts.queue_records import MergeAttempt
from codeconvoy.schemas.pull_request.acceptance import remember_acceptances
from codeconvoy.schemas.pull_request.base_status import list_remarks
from codeconvoy.schemas.pull_request.ci_verdict import remember, request_for, required_names
from codeconvoy.schemas.pull_request.entries import assign_permit, find_trial, list_others, settle_entry
from codeconvoy.schemas.pull_request.forge_block import find_block_start
from codeconvoy.schemas.pull_request.life import remember_draft, remember_weakening
from codeconvoy.schemas.pull_request.merging import is_mergeable, is_queued, next_queue_step
from codeconvoy.schemas.pull_request.record import REASON_CHARS, PullJob, PullRecord
from codeconvoy.schemas.pull_request.refusals import MergeRefusal, note_attempt, review_attempt
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import (
    AskAgain,
    AskRetest,
    EndDraft,
    ForgeWrite,
    InviteReviewer,
    MergeHead,
    PostNotice,
    PullStep,
    RepeatChecks,
    RequestReview,
    SendReply,
    ShowStatus,
    StartFix,
    StartUpdate,
)
from codeconvoy.schemas.pull_request.talk import list_calls, next_message
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.forge.ci_evidence import read_usual_checks
from codeconvoy.workers.forge.markdown import marker, prose_line
from codeconvoy.workers.forge.protocol import Forge, PullRequest

_NOTICE_CHARS = 1_000


class PullWork(Protocol):
    """The calls to git and to the fleet's logs that polling one pull request needs.

    Each call may raise `BadInput` or `Unavailable`.
    """

    @property
    def allows_merge(self) -> bool:
        """False if the fleet's operator forbids `--merge`."""
        ...

    async def current(self, workspace: str) -> PullRecord | None:
        """Return the record of a workspace's pull request, once the projection has caught up with the log."""
        ...

    async def tips(self, record: PullRecord, look: tuple[Forge, PullRequest] | None = None) -> ServerTips:
        """Return the tips of a pull request's branch and of its base, from the git server.

        If `look` gives a forge and the pull request, its API is asked instead, unless commits must be
        fetched.
        """

    async def can_merge(self, record: PullRecord, base: str, heads: Sequence[str]) -> bool:
        """Return whether git can merge `heads`, one after the other, into `base` without a conflict."""
        ...

    async def diff_since(self, record: PullRecord, earlier: str, head: str, base: str) -> str | None:
        """Return the diff from a pull request's `earlier` head to `head`, without what came from the base.

        Return None if git can't separate the two.
        """
        ...

    async def meetings_since(self, record: PullRecord, earlier: str, head: str, base: str) -> str:
        """Name the functions that both the `earlier` head and the base branch have changed; else empty.

        Only those commits of the base count that `head` has merged.
        """
        ...

    async def find_ci_evidence(self, forge: Forge, record: PullRecord, base: str) -> CiEvidence: ...

    async def read_issue_hold(self, forge: Forge, record: PullRecord) -> str:
        """Return why the labelled issue behind a pull request forbids its merge now; else an empty string."""
        ...

    async def outcomes_of(self, fix: PullJob) -> Mapping[str, FixOutcome]:
        """Return how the agents of the job `fix` have handled the pull request's feedback, by task id."""
        ...

    async def start_fix(self, record: PullRecord, items: Sequence[Feedback], usd: float) -> None: ...

    async def start_update(self, record: PullRecord, cause: tuple[str, ...], usd: float) -> None: ...

    async def stop(self, record: PullRecord) -> None:
        """Stop looking after a pull request, and cancel its open jobs. If it is a ticket's, drop that."""
        ...

    async def ask_retest(self, record: PullRecord, retest: Retest, priority: int) -> Retest:
        """Write a request for a local check of the pull request merged with its base, and return it.

        The returned retest has its outcome already if nothing needs to run.
        """
        ...


class PullVisit:
    """One poll of one pull request: reads it from the forge, and replies, starts jobs or merges as due.

    After an error, `memory` holds what the visit has done until then.
    """

    def __init__(self, record: PullRecord, work: PullWork, now: Callable[[], int], redact: Redact) -> None:
        self._record = record
        self._work = work
        self._now = now
        self._redact = redact
        self._unsent: dict[str, str] = {}
        self._fits: dict[str, bool] = {}
        self.memory = record.last_report.memory
        if not record.last_report.number:
            self.memory = replace(self.memory, old_comments={})
        self.base_tip = ""
        self.retest = record.retest

    async def run(self, forge: Forge, pull: PullRequest, records: Sequence[PullRecord] = ()) -> PullReport:
        """Read the pull request's state, take all steps that are due, and return a report.

        The caller sets the report's number and time. `records` are those of all open pull requests.

        Raises:
            BadInput: the forge or git refuses.
            Unavailable: one of them does not answer.
        """
        self._record = self._record.with_base(pull.base)
        observed = await self._observe(forge, pull)
        if await self._follow_stops(observed):
            self._record = (await self._work.current(self._record.workspace) or self._record).with_base(
                pull.base
            )
            observed = await self._observe(forge, pull)
        record = self._record
        seen = observed.seen
        self.memory = remember(self.memory, record.last_report.seen, seen, self._now(), observed.inherited)
        self.memory = remember_weakening(self.memory, record, seen)
        self.memory = remember_acceptances(self.memory, record, seen, self._now())
        await self._review_refusal(forge, observed)
        others = list_others(record, records, self._now())
        await self._learn_about_ci(forge, observed)
        if self.memory.issue_hold:
            await self._read_issue(forge)
        self.base_tip = observed.base_tip
        shown = self.memory.status
        while True:
            self.memory = remember_draft(self.memory, record, seen)
            situation = PullSituation(
                record,
                seen,
                self.memory,
                self._now(),
                frozenset(self._unsent),
                self.base_tip,
                others,
                allows_merge=self._work.allows_merge,
            )
            situation = await self._assign_permit(situation, observed)
            self.memory = situation.memory
            step = next_queue_step(situation)
            self._pass_over_old(observed, situation, step)
            situation = dataclasses.replace(situation, memory=self.memory)
            said = observed.feedback
            match action := step.action or next_message(situation, step, said.commands, said.unread_authors):
                case MergeHead():
                    if (after := await self._merge(forge, observed.pull, seen, action.base)) is None:
                        return self._report(situation, step)
                    if after.state is PullRequestState.MERGED:
                        observed = await self._observe_merged(forge, observed.pull)
                        after = observed.seen
                    seen = after
                case AskRetest():
                    self.retest = await self._work.ask_retest(record, *action)
                    record = record.with_retest(self.retest)
                case StartFix() | StartUpdate():
                    return self._report(situation, await self._start(forge, observed, step, action))
                case None if shown and shown == self.memory.status and self._has_lost(observed, shown):
                    await self._show(forge, pull, shown)
                    shown = None
                case None:
                    return self._report(situation, step)
                case _:
                    seen = await self._write_to_forge(forge, observed, situation, action)

    async def _follow_stops(self, observed: ObservedPull) -> bool:
        """Stop the work if a new command asks for that, before anything is started or merged."""
        done = (*self.memory.settled, *observed.feedback.answered)
        stops = (command for command in observed.feedback.commands if command.stops)
        keys = [stop.key for stop in stops if stop.key not in done and stop.answer_key not in done]
        if keys:
            await self._work.stop(self._record)
            self._settle(*keys)
        return bool(keys)

    def _pass_over_old(self, observed: ObservedPull, situation: PullSituation, step: PullStep) -> None:
        """Note what was there before an upgrade, or all open pull requests would send mail at once."""
        if self.memory.old_comments is not None or step.action or observed.feedback.skipped:
            return
        if not step.stage.has_ended:  # its comments were not read, and it may be reopened
            comments = sorted(observed.feedback.comments, key=lambda comment: comment.id)
            self.memory = replace(self.memory, old_comments={str(one.kind): one.id for one in comments})
            self._settle(*(call.key for call in list_calls(situation, step, observed.feedback.commands)))

    def _settle(self, *keys: str) -> None:
        self.memory = replace(self.memory, settled=(*self.memory.settled, *keys))

    async def _write_to_forge(
        self, forge: Forge, observed: ObservedPull, situation: PullSituation, action: ForgeWrite
    ) -> PullObservation:
        """Return the observation as it is after the action."""
        pull = observed.pull
        match action:
            case ShowStatus():
                await self._show(forge, pull, action.status)
            case SendReply():
                await self._reply(forge, observed, action.key)
            case PostNotice():
                await self._notify(forge, pull, action)
            case InviteReviewer():
                await self._invite(forge, pull, action)
            case AskAgain():
                await self._ask_again(forge, pull, situation, action)
            case RequestReview():
                return await self._request_review(forge, pull, situation.seen, action)
            case RepeatChecks():
                await self._repeat(forge, observed, action)
            case EndDraft():
                await forge.set_draft(pull, is_draft=False)
                self.memory = replace(self.memory, made_ready=action.head, ready_at=self._now())
                return replace(situation.seen, is_draft=False)
        return situation.seen

    async def _assign_permit(self, situation: PullSituation, observed: ObservedPull) -> PullSituation:
        """Add its permit. A pull request need not wait for a related one with which git can merge it."""
        while True:
            fitting = [head for head, fits in self._fits.items() if fits]
            placed = assign_permit(situation, observed.paths, fitting)
            head = find_trial(placed)
            if head is None or head in self._fits:
                return placed
            heads = (head, situation.seen.head)
            self._fits[head] = await self._work.can_merge(self._record, self.base_tip, heads)

    async def _merge(
        self, forge: Forge, pull: PullRequest, seen: PullObservation, base: str
    ) -> PullObservation | None:
        """Return the observation after the attempt; None if it is outdated, and the next visit decides."""
        latest = await self._work.current(self._record.workspace)
        if latest is None or latest.revision != self._record.revision:
            return None
        method = self._record.merge_method
        try:
            if not await merge_tested(forge, pull, base, method, partial(self._look_last, forge, pull)):
                return seen if self.memory.issue_hold else None
        except MergeRefusal as refusal:
            attempt = note_attempt(self.memory.merge_attempt, self._clean(refusal), seen, method, self._now())
            self.memory = replace(self.memory, merge_attempt=attempt)
            return replace(seen, may_stay_behind=False)  # the forge's rule may have changed
        if not seen.forge_queue:
            return PullObservation(state=PullRequestState.MERGED, head=seen.head)
        now = self._now()
        self.memory = replace(self.memory, merge_attempt=MergeAttempt(first_at=now, last_at=now))
        return seen

    async def _review_refusal(self, forge: Forge, observed: ObservedPull) -> None:
        attempt = self.memory.merge_attempt
        record = self._record
        if (
            attempt
            and attempt.refusal
            and observed.seen.state is PullRequestState.OPEN
            and not record.running
        ):
            shown = await find_obstacle(forge, observed.pull, record.merge_method)
            shown = self._clean(shown) if shown else None
            attempt = review_attempt(attempt, shown, observed.seen, record.merge_method)
            self.memory = replace(self.memory, merge_attempt=attempt)

    def _clean(self, refusal: MergeRefusal) -> MergeRefusal:
        reason = self._redact(refusal.reason)[:REASON_CHARS]
        return MergeRefusal(refusal.kind, reason, is_reply=refusal.is_reply)

    async def _look_last(self, forge: Forge, pull: PullRequest) -> ServerTips | None:
        """Return the tips, unless a person may have changed their mind since the visit began."""
        await self._read_issue(forge)
        latest = await forge.pull_request(pull.number)
        if self.memory.issue_hold or (latest.version, latest.labels) != (pull.version, pull.labels):
            return None
        return await self._work.tips(self._record)

    async def _read_issue(self, forge: Forge) -> None:
        hold = await self._work.read_issue_hold(forge, self._record)
        self.memory = replace(self.memory, issue_hold=self._redact(hold)[:REASON_CHARS])

    async def _observe_merged(self, forge: Forge, pull: PullRequest) -> ObservedPull:
        """Read the comments once more, since a stop may have crossed the merge."""
        feedback = await observe_comments(forge, self._record, pull)
        seen = PullObservation(
            state=PullRequestState.MERGED, head=pull.commit, answered=tuple(feedback.answered)
        )
        return ObservedPull(seen, pull, feedback=feedback)

    async def _ask_again(
        self, forge: Forge, pull: PullRequest, situation: PullSituation, request: AskAgain
    ) -> None:
        diff = None
        meetings = ""
        if request.has_changed:
            commits = (request.head, situation.seen.head, self.base_tip)
            diff = await self._work.diff_since(self._record, *commits)
            meetings = await self._work.meetings_since(self._record, *commits)
        await self._post(forge, pull, request.key, word_request(situation, request, diff, meetings))
        if request.key in self._unsent:
            return
        for login in request.logins:
            with suppress(ForgeRefusal):  # the comment mentions them, too
                await forge.request_review_again(pull, login)

    async def _invite(self, forge: Forge, pull: PullRequest, invitation: InviteReviewer) -> None:
        with suppress(BadInput):  # the comment below notifies the user instead
            # No forge notifies users of what their own token does.
            if invitation.login == pull.author or await forge.add_reviewer(pull, invitation.login):
                self._settle(invitation.key)
                return
        await self._notify(forge, pull, PostNotice(invitation.key, invitation.text, (invitation.login,)))

    async def _notify(self, forge: Forge, pull: PullRequest, notice: PostNotice) -> None:
        mentions = "".join(f"@{login} " for login in notice.logins)
        await self._post(
            forge, pull, notice.key, mentions + prose_line(hide_machine(notice.text), _NOTICE_CHARS)
        )

    async def _post(self, forge: Forge, pull: PullRequest, key: str, text: str) -> None:
        try:
            await forge.reply(pull, None, f"{self._redact(text)}\n\n{marker('reply', key)}")
        except ForgeRefusal as refusal:
            if refusal.status == HTTPStatus.UNAUTHORIZED:
                raise
            self._unsent[key] = f"A comment has to wait: {refusal.reason}. {refusal.remedy}"
        else:
            self._settle(key)

    async def _observe(self, forge: Forge, pull: PullRequest) -> ObservedPull:
        record = self._record
        if pull.state is not PullRequestState.OPEN:
            return ObservedPull(PullObservation(state=pull.state, head=pull.commit), pull)
        if record.running:
            feedback = await observe_comments(forge, record, pull)  # one of them may stop the job
            seen = PullObservation(state=pull.state, head=pull.commit, answered=tuple(feedback.answered))
            return ObservedPull(
                seen, pull, feedback=feedback, base_tip=await self._tip_during_job(forge, pull)
            )
        tips = ServerTips(pull.commit)
        is_attended = record.upkeep or record.ci or record.retest or record.open_wish(self._now())
        if is_attended or pull.needs_update or pull.commit != record.link.commit:
            try:
                tips = await self._work.tips(record, (forge, pull))
            except BadInput:  # a merge may just have deleted the branch
                pull = await forge.pull_request(pull.number)
                if pull.state is PullRequestState.OPEN:
                    raise
                return await self._observe(forge, pull)
        observed = await observe(forge, record, pull, tips)
        if observed.seen.requires_retest and not tips.base:
            return await observe(forge, record, pull, await self._work.tips(record, (forge, pull)))
        return observed

    async def _tip_during_job(self, forge: Forge, pull: PullRequest) -> str:
        """Read the base's tip if a green status may have to be withdrawn while a job works."""
        shown = self.memory.status
        is_green = shown is not None and (shown.commit, shown.outcome) == (pull.commit, CiOutcome.SUCCEEDED)
        if is_green:
            with suppress(BadInput):  # a merge may just have deleted the branch
                return (await self._work.tips(self._record, (forge, pull))).base
        return ""

    def _has_lost(self, observed: ObservedPull, shown: CommitStatus) -> bool:
        """Return whether to send a status again, as for a new pipeline on GitLab, or a token's new right."""
        if shown.commit != observed.seen.head or not self._record.follows_base:
            return False
        return observed.seen.requires_retest if self.memory.status_refusal else observed.lacks_status

    async def _show(self, forge: Forge, pull: PullRequest, status: CommitStatus) -> None:
        problem = ""
        try:
            await forge.set_status(pull, status)
        except ForgeRefusal as refusal:
            if refusal.status == HTTPStatus.UNAUTHORIZED:
                raise
            problem = f"the forge refuses the commit status with HTTP {refusal.status:d}"
            if refusal.lacks_right:
                problem = "the git worker's token may not write commit statuses"
        self.memory = replace(self.memory, status=status, status_refusal=problem)

    async def _learn_about_ci(self, forge: Forge, observed: ObservedPull) -> None:
        record = self._record
        if record.ci is None or record.running or required_names(observed.seen, record.ci):
            return
        if record.merges and observed.base_tip and self.memory.ci_evidence is None:
            evidence = await self._work.find_ci_evidence(forge, record, observed.base_tip)
            self.memory = replace(self.memory, ci_evidence=evidence)
        if observed.checks and not self.memory.knows_usual_checks:
            usual = await read_usual_checks(forge, observed.pull.base, observed.pull.number)
            self.memory = replace(self.memory, usual_checks=usual, knows_usual_checks=True)

    def _report(self, situation: PullSituation, step: PullStep) -> PullReport:
        upkeep = self._record.upkeep
        is_idle = step.action is None and self._record.running is None
        if upkeep is not None and not upkeep.is_lasting and is_idle:
            self.memory = replace(self.memory, served={**self.memory.served, upkeep.id: step.stopped})
        remarks: list[str] = []
        if not step.stage.has_ended:
            remarks += (*situation.verdict.remarks(), *list_remarks(situation))
        if situation.merges:
            remarks += situation.seen.uncounted
        self.memory = replace(
            self.memory, entry=settle_entry(situation, step), blocked_at=find_block_start(situation)
        )
        return PullReport(
            stage=step.stage,
            detail=step.detail,
            reason=step.reason if step.remedies else "",
            remedies=step.remedies,
            remarks=tuple(remark for remark in remarks if remark not in step.detail),
            optional_failures=situation.verdict.optional_failures,
            is_green=situation.verdict.is_green,
            is_without_ci=situation.verdict.is_without_ci,
            stopped=step.stopped,
            unsent=self._unsent,
            seen=situation.seen,
            memory=self.memory,
            place=situation.permit.place,
            is_queued=is_queued(situation) and step.stage is not PullStage.PERSON,
            mergeable_base=situation.base_tip if situation.wish and is_mergeable(situation) else "",
        )

    async def _reply(self, forge: Forge, observed: ObservedPull, key: str) -> None:
        fix = self._record.attempts[key]
        in_threads = {key_of(comment): comment for comment in observed.feedback.comments if comment.thread}
        outcomes = await self._work.outcomes_of(fix)
        reply = reply_for(key, fix.feedback, outcomes, in_threads, is_ticket=bool(self._record.labelled_by))
        try:
            if reply.text:
                await forge.reply(observed.pull, in_threads.get(key), reply.text)
        except ForgeRefusal as refusal:
            if refusal.status == HTTPStatus.UNAUTHORIZED:
                raise
            title = next(item.title for item in fix.feedback if item.key == key) or "feedback"
            reason = f"The reply to the {title} has to wait: {refusal.reason}. {refusal.remedy}"
            self._unsent |= dict.fromkeys(reply.keys, reason)
        else:
            self.memory = replace(self.memory, replied=(*self.memory.replied, *reply.keys))

    async def _request_review(
        self, forge: Forge, pull: PullRequest, seen: PullObservation, action: RequestReview
    ) -> PullObservation:
        with suppress(ForgeRefusal):  # the reviewer then stays an objector, and the report says whom to ask
            await forge.request_review_again(pull, action.login)
        asked = {**self.memory.asked_again, action.login: action.job_id}
        self.memory = replace(self.memory, asked_again=asked)
        reviews = await forge.reviews(pull)
        return replace(seen, review=reviews.state, objectors=reviews.objectors)

    async def _repeat(self, forge: Forge, observed: ObservedPull, action: RepeatChecks) -> None:
        failed = [check for check in observed.checks if as_seen(check) in action.checks]
        repeated = await forge.repeat(failed)
        self.memory = replace(
            self.memory,
            head_at=self._now() if repeated else self.memory.head_at,
            checks_at=self._now() if repeated else self.memory.checks_at,
            repeated=(*self.memory.repeated, *map(as_seen, repeated)),
            unrepeatable=(
                *self.memory.unrepeatable,
                *(check.name for check in failed if check not in repeated),
            ),
        )

    async def _start(
        self, forge: Forge, observed: ObservedPull, step: PullStep, action: StartFix | StartUpdate
    ) -> PullStep:
        await forge.check_access(self._record.link.settings.base)  # nobody is paid for a fix without a reply
        try:
            if isinstance(action, StartUpdate):
                await self._work.start_update(self._record, action.cause, action.usd)
            else:
                among = len(action.requests)
                items = [await self._feedback(forge, observed, request, among) for request in action.requests]
                await self._work.start_fix(self._record, items, action.usd)
        except BadInput as error:
            reason = f"no agent could start: {error.reason}. {error.remedy}"
            return PullStep(PullStage.PERSON, reason, stopped=reason)
        except TooManyJobs as full:  # the step keeps its action, so the request for it stays open
            return dataclasses.replace(step, reason=f"{full.reason}. {full.remedy}")
        return step

    async def _feedback(
        self, forge: Forge, observed: ObservedPull, request: OpenRequest, among: int
    ) -> Feedback:
        failed = [
            check
            for check in observed.checks
            if check.outcome is CiOutcome.FAILED and request_for(check.name, observed.seen.head) == request
        ]
        if failed:
            failure = await read_failure(forge, failed, self._redact, among)
            return dataclasses.replace(failure, key=request.key)
        item = next(item for item in observed.feedback.items if item.key == request.key)
        item = await fetch_uploads(forge, observed.pull, item)
        if item.comment and item.comment.author in observed.seen.objectors:
            return dataclasses.replace(item, objector=item.comment.author)
        return item
