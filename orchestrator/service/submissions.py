"""Accepts jobs and commands from anybody. Reads `submissions`, answers on `submissions.answers`.

An invalid submission is answered here. The job's fold answers all others: they may name a job that
exists, and whether a job can begin is known once its repository has been read.
"""

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import override

import msgspec

from codeconvoy.orchestrator.job_file.goals import resolve_goals
from codeconvoy.orchestrator.job_file.job_json import decode_submission
from codeconvoy.orchestrator.job_file.loading import check, check_absolute, free_roles, paid_roles
from codeconvoy.orchestrator.job_file.model_checks import check_choice
from codeconvoy.orchestrator.job_file.plans import resolve_planner
from codeconvoy.orchestrator.job_file.pull_request_checks import check_ci_allowed, check_merge_allowed
from codeconvoy.orchestrator.job_file.task_commands import read_command
from codeconvoy.orchestrator.service.deleted_jobs import DeletedJobs
from codeconvoy.orchestrator.service.open_jobs import OpenJobs
from codeconvoy.orchestrator.service.spread import OrdinalCounter
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.commands import ChooseCommand, ProceedCommand, action_of
from codeconvoy.schemas.default_budget import with_default_budget
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, Unencodable
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.group.record import LABEL, ticket_digest, with_ticket_workspace
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_facts import CommandAction, CommandSubmitted, JobFact, JobSubmitted, Submission
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.submissions import answer_to
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.roles.bounds import UNBOUNDED, JobBounds
from codeconvoy.workers.roles.pools import NO_POOLS, PoolMap
from codeconvoy.workers.runtime.bus.forgotten import TICKETS, ForgetMarks, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.record_limits import key_bytes
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, Wanted, not_loaded
from codeconvoy.workers.runtime.store.reads import ReadFields

logger = logging.getLogger(__name__)

SUBMISSIONS = "submissions"
MAX_KEY_BYTES = 1_000


def read_job(value: bytes, roles: Mapping[str, Role]) -> JobSpec:
    """Return the job that a submission asks for.

    Raises:
        BadInput: it is not a job, or can't be run as written.
    """
    spec = resolve_goals(resolve_planner(as_spec(decode_submission(value)), roles), roles)
    if spec.group is not None:
        spec = msgspec.structs.replace(spec, labels=spec.labels | {LABEL: spec.group.name})
    check_absolute(spec)
    check(spec, roles)
    return with_ticket_workspace(spec)


def submitted_job(
    job_id: str, spec: JobSpec, submission: Submission, now: int, pool: str = "", free: tuple[str, ...] = ()
) -> JobFact:
    """Return the `JobSubmitted` fact with which a job begins on the `jobs` topic.

    Its flags switch on all present rules of the fold. The records of older jobs lack some flags, and so are
    still folded by the rules of their time.
    """
    submitted = JobSubmitted(
        spec=spec,
        submission=submission,
        pool=pool,
        chooses_workspace=not spec.workspace,
        has_preflight=spec.preflight,
        allows_rise=True,
        may_use_gate=True,
        remembers_votes=True,
        has_pauses=True,
        may_check_fresh=True,
        paces_goals=True,
        guides_campaign=True,
        follows_ref=True,
        watches_ref=True,
        titles_commits=True,
        cancels_if_stopped=True,
        stops_any_role=True,
        names_sections=True,
        takes_turns=True,
        pauses_late=True,
        lands_unread_merges=True,
        overlaps_preflight=True,
        carries_with_needs=True,
        shares_plans=True,
        judges_outcomes=True,
        shares_messages=True,
        continues_plans=True,
        free_roles=free,
        waits_for_checks=True,
        returns_resolutions=True,
        words_last_check=True,
    )
    return _fact(job_id, submitted, now)


def with_queue_time(fact: JobFact, queued_at: int) -> JobFact:
    """Return a submission's fact with this `JobSubmitted.queued_at`."""
    assert isinstance(fact.payload, JobSubmitted | CommandSubmitted), "only these start jobs"
    return msgspec.structs.replace(fact, payload=msgspec.structs.replace(fact.payload, queued_at=queued_at))


def _fact(job_id: str, payload: JobSubmitted | CommandSubmitted, now: int) -> JobFact:
    fact_id = ids.derived("submitted", payload.submission.partition, payload.submission.offset)
    return JobFact(fact_id=fact_id, job_id=job_id, timestamp=now, source=SUBMISSIONS, payload=payload)


class Submissions(FoldConsumer[int]):
    """Consumes `submissions`: passes valid jobs and commands on to `jobs`, and refuses the invalid ones.

    It is a `FoldConsumer`, whose state counts the submissions under a key. That count is never used or
    stored.
    """

    name = SUBMISSIONS

    def __init__(
        self,
        codec: Codec,
        topics: Topics,
        roles: Mapping[str, Role],
        *,
        allows_ci: bool = True,
        allows_merge: bool = True,
        bounds: JobBounds = UNBOUNDED,
        pools: PoolMap = NO_POOLS,
        open_jobs: OpenJobs | None = None,
        deleted_jobs: DeletedJobs | None = None,
        ceilings: Ceilings | None = None,
    ) -> None:
        self._codec = codec
        self._topics = topics
        self._roles = roles
        self._allows_ci = allows_ci
        self._allows_merge = allows_merge
        self._bounds = bounds
        self._pools = pools
        self._open_jobs = open_jobs
        self._deleted_jobs = deleted_jobs
        self._ceilings = ceilings or Ceilings()
        self.topic = topics.submissions
        self._ordinals = OrdinalCounter()
        self._pruned = MarkedKeys()

    @override
    def note_marks(self, marks: ForgetMarks) -> None:
        self._pruned = marks.hidden

    @property
    @override
    def starts_jobs(self) -> bool:
        return True

    @override
    def empty(self, key: str) -> int:
        return 0

    @override
    async def load(self, wanted: Mapping[str, Wanted[int]], read: ReadFields) -> Mapping[str, int]:
        records = [record for request in wanted.values() for record in request.records]
        if self._deleted_jobs is not None:
            await self._deleted_jobs.read(records, self._pruned)
        if self._open_jobs is not None:
            await self._open_jobs.read(list(self._valid_facts(records)))
        return dict.fromkeys(not_loaded(wanted), 0)

    @override
    def dump(self, key: str, before: int | None, after: int) -> Mapping[str, bytes | None]:
        return {}

    @override
    def weigh(self, state: int) -> int:
        return 100

    @override
    def wait(self, state: int) -> int | None:
        return None

    @override
    def due(self, key: str, state: int, now: int) -> Sequence[Outgoing]:
        return ()

    @override
    def step(self, state: int, record: Record, now: int) -> tuple[int, Sequence[Outgoing]]:
        submission = _submission_of(record)
        try:
            return state + 1, (self._submitted(submission, record.value, now),)
        except BadInput as error:
            refusal = Refusal.of(error)
        except Exception as error:
            # Anybody writes here: no record may stop the partition, whatever was not thought of.
            logger.exception("checking submission %s/%s failed", record.partition, record.offset)
            reason = f"checking it failed: {type(error).__name__}"
            refusal = Refusal(field="job", reason=reason, remedy="See the orchestrator's log; report it")
        answer = answer_to(submission, refusal)
        return state + 1, (Outgoing(self._topics.submission_answers, record.key, answer),)

    def _valid_facts(self, records: Iterable[Record]) -> Iterator[JobFact]:
        for record in records:
            try:
                yield self._read(_submission_of(record), record.value, record.timestamp)
            except Exception:  # `step` meets the same error, and answers it
                logger.debug("submission %s/%s is invalid", record.partition, record.offset, exc_info=True)

    def _read(self, submission: Submission, value: bytes, now: int) -> JobFact:
        """Check a job or a command, and return it as a fact of the job's log."""
        if len(submission.key) > MAX_KEY_BYTES:
            reason = f"it has {len(submission.key):,} bytes, more than {MAX_KEY_BYTES:,}"
            raise BadInput("key", reason, "Use a shorter one")
        fields = decode_submission(value)
        if isinstance(fields, dict) and "command" in fields:
            command = read_command(fields)
            if isinstance(command, ChooseCommand):
                check_choice(command.choice, self._roles)
            if isinstance(command, ProceedCommand) and command.tasks:
                check(JobSpec(repository="/", goal=command.goal or "", tasks=command.tasks), self._roles)
            action = action_of(command)
            submitted = CommandSubmitted(submission=submission, action=action, digest=_digest_of(action))
            return _fact(command.job_id, submitted, now)
        job_id = ids.job_id(submission.key, submission.partition, submission.offset)
        spec = read_job(value, self._roles)
        spec = with_default_budget(spec, paid_roles(spec, self._roles), self._ceilings)
        check_ci_allowed(ci_of(spec), allows_ci=self._allows_ci)
        check_merge_allowed(spec, allows_merge=self._allows_merge)
        self._bounds.check(spec)
        if self._deleted_jobs is not None:
            self._deleted_jobs.check(spec.retry)
        if spec.ticket and not spec.issue and self._pruned.has(TICKETS, ticket_digest(spec)):
            reason = f"{spec.ticket!r} was finished, and `convoy prune` has deleted its jobs"
            raise BadInput("ticket", reason, "For new work, use another ticket or group")
        pool = self._pools.pool_of(spec.repository)
        return submitted_job(job_id, spec, submission, now, pool, free_roles(self._roles))

    def _submitted(self, submission: Submission, value: bytes, now: int) -> Outgoing:
        """Return the record that passes a job or a command on to the job's log."""
        fact = self._read(submission, value, now)
        if self._open_jobs is not None:
            fact = with_queue_time(fact, min(now, self._open_jobs.place(fact)))
        try:
            encoded = self._codec.encode(fact)
        except Unencodable as error:
            reason = f"it does not fit into a record: {error}"
            raise BadInput("job", reason, "Shorten or correct its texts") from error
        headers: Mapping[str, bytes] = {}
        if isinstance(fact.payload, JobSubmitted):
            headers = self._ordinals.header_for(
                fact.job_id, fact.payload.spec, self._topics.partitions, fact.payload.pool
            )
        return Outgoing(self._topics.jobs, fact.job_id, encoded, headers)


def _submission_of(record: Record) -> Submission:
    return Submission(key=key_bytes(record.key), partition=record.partition, offset=record.offset)


def _digest_of(action: CommandAction) -> str:
    fields = msgspec.to_builtins(action)
    fields.pop("comments", None)  # the text has them too, and the digests on older logs lack this field
    return ids.sha256(msgspec.json.encode(fields))[:16]
