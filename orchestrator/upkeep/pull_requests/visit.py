"""One visit to a pull request: observe it, do what `life` decides, and return the report.

Nothing is remembered between visits but the record. A reply has a marker, and a job an id that follows from
the work it continues, so a visit that is interrupted is simply repeated.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Protocol

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.failures import read_failure
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback
from codeconvoy.orchestrator.actions.pull_requests.observing import ObservedPull, ServerTips, as_seen, observe
from codeconvoy.orchestrator.actions.pull_requests.replies import FixOutcome, reply_for
from codeconvoy.orchestrator.actions.pull_requests.threads import key_of
from codeconvoy.orchestrator.actions.pull_requests.usual_checks import read_usual_checks
from codeconvoy.schemas.errors import BadInput, TooManyJobs
from codeconvoy.schemas.pull_records import (
    CiOutcome,
    CommitStatus,
    OpenRequest,
    PullObservation,
    PullReport,
    PullRequestState,
    PullStage,
    Retest,
)
from codeconvoy.schemas.pull_request.ci_verdict import remember, request_for, required_names
from codeconvoy.schemas.pull_request.life import (
    AskRetest,
    EndDraft,
    PullSituation,
    PullStep,
    RepeatChecks,
    RequestReview,
    SendReply,
    ShowStatus,
    StartFix,
    StartUpdate,
    next_step,
    remember_draft,
    remember_weakening,
)
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.workers.git.forge.api import ForgeRefusal
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest
from codeconvoy.workers.redact import Redact


class PullWork(Protocol):
    """What a visit needs of git and of the fleet. Each call may raise `BadInput` or `Unavailable`."""

    async def tips(self, record: PullRecord) -> ServerTips: ...

    async def outcomes_of(self, fix: PullJob) -> Mapping[str, FixOutcome]:
        """Return what each agent has made of a job's feedback, by the task id to which that was sent."""
        ...

    async def start_fix(self, record: PullRecord, items: Sequence[Feedback], usd: float) -> None: ...

    async def start_update(self, record: PullRecord, cause: tuple[str, ...], usd: float) -> None: ...

    async def ask_retest(self, record: PullRecord, retest: Retest, priority: int) -> Retest:
        """Record a retest, and return it. It has its outcome already if nothing needs to run."""
        ...


class PullVisit:
    """One visit. After an error, `memory` holds what it has done until then."""

    def __init__(self, record: PullRecord, work: PullWork, now: Callable[[], int], redact: Redact) -> None:
        self._record = record
        self._work = work
        self._now = now
        self._redact = redact
        self._unsent: dict[str, str] = {}
        self.memory = record.last_report.memory
        self.base_tip = ""
        self.retest = record.retest

    async def run(self, forge: Forge, pull: PullRequest) -> PullReport:
        """Return the report, without its number and time.

        Raises:
            BadInput: the forge or git refuses.
            Unavailable: one of them does not answer.
        """
        self._record = self._record.with_base(pull.base)
        record = self._record
        observed = await self._observe(forge, pull)
        seen = observed.seen
        self.memory = remember(self.memory, record.last_report.seen, seen, self._now(), observed.inherited)
        self.memory = remember_weakening(self.memory, record, seen)
        await self._learn_usual_checks(forge, observed)
        self.base_tip = observed.base_tip
        shown = self.memory.status
        while True:
            self.memory = remember_draft(self.memory, record, seen)
            situation = PullSituation(
                record, seen, self.memory, self._now(), frozenset(self._unsent), self.base_tip
            )
            step = next_step(situation)
            match action := step.action:
                case AskRetest():
                    self.retest = await self._work.ask_retest(record, *action)
                    record = record.with_retest(self.retest)
                case ShowStatus():
                    await self._show(forge, pull, action.status)
                case SendReply():
                    await self._reply(forge, observed, action.key)
                case RequestReview():
                    seen = await self._request_review(forge, pull, seen, action)
                case RepeatChecks():
                    await self._repeat(forge, observed, action)
                case EndDraft():
                    await forge.set_draft(pull, is_draft=False)
                    self.memory = replace(self.memory, made_ready=action.head, ready_at=self._now())
                    seen = replace(seen, is_draft=False)
                case StartFix() | StartUpdate():
                    return self._report(situation, await self._start(forge, observed, step, action))
                case None if shown and shown == self.memory.status and self._has_lost(observed, shown):
                    await self._show(forge, pull, shown)
                    shown = None
                case None:
                    return self._report(situation, step)

    async def _observe(self, forge: Forge, pull: PullRequest) -> ObservedPull:
        record = self._record
        if pull.state is not PullRequestState.OPEN or record.running:
            seen = PullObservation(state=pull.state, head=pull.commit)
            return ObservedPull(seen, pull, base_tip=await self._tip_during_job(pull))
        tips = ServerTips(pull.commit)
        is_attended = record.upkeep or record.ci or record.retest
        if is_attended or pull.needs_update or pull.commit != record.link.commit:
            try:
                tips = await self._work.tips(record)
            except BadInput:  # a merge may just have deleted the branch
                pull = await forge.pull_request(pull.number)
                if pull.state is PullRequestState.OPEN:
                    raise
                return await self._observe(forge, pull)
        observed = await observe(forge, record, pull, tips)
        if observed.seen.requires_retest and not tips.base:
            return await observe(forge, record, pull, await self._work.tips(record))
        return observed

    async def _tip_during_job(self, pull: PullRequest) -> str:
        """Read the base's tip if a green status may have to be withdrawn while a job works."""
        shown = self.memory.status
        is_green = shown is not None and (shown.commit, shown.outcome) == (pull.commit, CiOutcome.SUCCEEDED)
        if is_green and pull.state is PullRequestState.OPEN:
            with suppress(BadInput):  # a merge may just have deleted the branch
                return (await self._work.tips(self._record)).base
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

    async def _learn_usual_checks(self, forge: Forge, observed: ObservedPull) -> None:
        ci = self._record.ci
        if ci is None or self.memory.knows_usual_checks:
            return
        if observed.checks and not required_names(observed.seen, ci):
            usual = await read_usual_checks(forge, observed.pull)
            self.memory = replace(self.memory, usual_checks=usual, knows_usual_checks=True)

    def _report(self, situation: PullSituation, step: PullStep) -> PullReport:
        upkeep = self._record.upkeep
        is_idle = step.action is None and self._record.running is None
        if upkeep is not None and not upkeep.is_lasting and is_idle:
            self.memory = replace(self.memory, served={**self.memory.served, upkeep.id: step.stopped})
        remarks: list[str] = []
        if not step.stage.has_ended:
            remarks += (*situation.verdict.remarks(), *situation.retest_remarks())
        return PullReport(
            stage=step.stage,
            detail=step.detail,
            remarks=tuple(remark for remark in remarks if remark not in step.detail),
            optional_failures=situation.verdict.optional_failures,
            is_green=situation.verdict.is_green,
            stopped=step.stopped,
            unsent=self._unsent,
            seen=situation.seen,
            memory=self.memory,
        )

    async def _reply(self, forge: Forge, observed: ObservedPull, key: str) -> None:
        fix = self._record.attempts[key]
        in_threads = {key_of(comment): comment for comment in observed.feedback.comments if comment.thread}
        reply = reply_for(key, fix.feedback, await self._work.outcomes_of(fix), in_threads)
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
            return dataclasses.replace(step, detail=f"{full.reason}. {full.remedy}")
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
        if item.comment and item.comment.author in observed.seen.objectors:
            return dataclasses.replace(item, objector=item.comment.author)
        return item
