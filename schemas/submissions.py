"""The answer to a submission: JSON on `submissions.answers`, under the submission's key."""

import msgspec

from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.job_facts import Submission

MAX_CHARS = 2_000
"""The limit of each text in an answer, so that it fits into a record with the longest key."""


class SubmissionAnswer(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The id of the job or, if there is none to follow, what is wrong with the submission."""

    partition: int
    """The partition of the submission."""
    offset: int
    job_id: str = ""
    field: str = ""
    reason: str = ""
    remedy: str = ""
    roles: tuple[str, ...] = ()
    """The roles that an accepted job will call, including those of its default `pipeline`."""
    warnings: tuple[str, ...] = ()
    """A warning for each role in `roles` that has no running worker, for a budget above the ceiling, and
    for the default budget."""
    pool: str = ""
    """The pool of an accepted job, if its repository has one."""
    queued: bool = False
    """The accepted job waits for room among its owner's open jobs. Its repository has not been read yet."""


def answer_to(
    submission: Submission,
    outcome: str | Refusal,
    roles: tuple[str, ...] = (),
    warnings: tuple[str, ...] = (),
    pool: str = "",
    is_queued: bool = False,
) -> bytes:
    """Encode the answer as JSON. `outcome` is the id of the job, or why there is none."""
    partition = submission.partition
    offset = submission.offset
    if isinstance(outcome, str):
        return msgspec.json.encode(
            SubmissionAnswer(
                partition=partition,
                offset=offset,
                job_id=outcome,
                roles=roles,
                warnings=warnings,
                pool=pool,
                queued=is_queued,
            )
        )
    return msgspec.json.encode(
        SubmissionAnswer(
            partition=partition,
            offset=offset,
            field=outcome.field[:MAX_CHARS],
            reason=outcome.reason[:MAX_CHARS],
            remedy=outcome.remedy[:MAX_CHARS],
        )
    )
