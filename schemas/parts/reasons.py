"""Reasons why a round has not landed, each with a code and values, and their wording.

`str` gives the long form, which is stored and goes to agents and JSON output. Old logs must fold to the same
text, so it is never reworded. `short_form` gives the phrase for a goal's line. A reason without a code is a
plain string, and is shown as it is.
"""

from collections.abc import Callable, Sequence
from typing import Self

import msgspec

from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS, first_names

MAX_FEEDBACK_CHARS = 20_000
"""The most characters of a reason that a task carries. The task must fit into a record."""
_NAMED_TESTS = 3
_NAMED_PATHS = 5
_MAX_SHORT_CHARS = 500

HOOK_REFUSES = "pre-commit hook refuses its edits"


class FailedTests(msgspec.Struct, frozen=True, kw_only=True):
    """The tests that fail in a run of the check."""

    names: tuple[str, ...]
    """The names of the first few failing tests."""
    count: int

    @classmethod
    def of(cls, names: Sequence[str], clean: Callable[[str], str]) -> Self | None:
        """Create the record from the tests' names. `clean` removes secrets from a name before it is cut."""
        first = tuple(clean(name)[:MAX_CAUSE_CHARS] for name in names[:_NAMED_TESTS])
        if names:
            return cls(names=first, count=len(names))
        return None


class _Coded(msgspec.Struct, frozen=True, tag_field="code"):
    """Base of the reasons with a code. The code is the tag, and is part of stored states."""


class FailsAtGate(_Coded, frozen=True, tag="fails_at_gate"):
    cause: str
    tests: FailedTests | None
    output: str
    ends_task: bool = False
    """The text is for the user, in words that are also true if no other change has landed."""

    def __str__(self) -> str:
        cause = f" {self.cause}" if self.cause else ""
        if self.ends_task:
            return f"the check fails with its edits:{cause}\n{self.output}"
        return f"the check fails once this change is combined with all that has landed:{cause}\n{self.output}"


class FailsInCheckout(_Coded, frozen=True, tag="fails_in_checkout"):
    """An agent has used up its turns, and the check still fails."""

    cause: str
    tests: FailedTests | None
    text: str
    """The long form, as the worker has sent it."""

    def __str__(self) -> str:
        return self.text


class FailsWithNewTests(_Coded, frozen=True, tag="fails_with_new_tests"):
    tester: str
    cause: str
    output: str

    def __str__(self) -> str:
        return (
            f"The check fails with the tests that {self.tester} has added: {self.cause}\n"
            f"Correct the code. Change a test only if it contradicts the task.\n\n{self.output}"
        )[:MAX_FEEDBACK_CHARS]


class NotApproved(_Coded, frozen=True, tag="not_approved"):
    ballots: tuple[Ballot, ...]
    is_rejected: bool
    """False if the review has ended without a decision."""

    @property
    def objections(self) -> list[Ballot]:
        """The ballots that do not approve. The arbiter's comes first, since long feedback is cut."""
        ordered = sorted(self.ballots, key=lambda ballot: (not ballot.is_arbiter, ballot.approved is None))
        return [ballot for ballot in ordered if not ballot.approved]

    def __str__(self) -> str:
        verdict = "The reviewers rejected the change." if self.is_rejected else "the change was not approved:"
        objections = "\n\n".join(map(str, self.objections))
        return f"{verdict} {objections}"[:MAX_FEEDBACK_CHARS]


class UnansweredQuestion(_Coded, frozen=True, tag="unanswered_question"):
    question: str

    def __str__(self) -> str:
        return f"its question has no answer: {self.question}"


class AgentBlocked(_Coded, frozen=True, tag="agent_blocked"):
    words: str

    def __str__(self) -> str:
        return f"its agent is blocked: {self.words}"


class StaleReads(_Coded, frozen=True, tag="stale_reads"):
    """Files have changed after the task had read them."""

    paths: tuple[str, ...]
    text: str
    """The long form, as `proposals` has answered it."""

    def __str__(self) -> str:
        return self.text


class Conflicts(_Coded, frozen=True, tag="conflicts"):
    """Others have changed the same files, and no strategy has merged them."""

    reason: str
    details: str
    """The strategies that were tried, and advice. They are for the user."""

    def __str__(self) -> str:
        return self.reason + self.details


class InSeveralRounds(_Coded, frozen=True, tag="in_several_rounds"):
    rounds: int
    reason: Reason

    def __str__(self) -> str:
        return f"in {self.rounds} rounds: {self.reason}"


class TakenOver(_Coded, frozen=True, tag="taken_over"):
    """The feedback for the job's `escalate` role, which takes over a task that another role has failed."""

    failed_role: str
    reason: Reason

    def __str__(self) -> str:
        return (
            f"The agent {self.failed_role} has failed at this task, and you take over its work. "
            f"The reason: {self.reason}"
        )


class BranchMoved(_Coded, frozen=True, tag="branch_moved"):
    """A kept change does not fit the new commits of the user's branch."""

    commits: str
    """The branch's new commits, as a message to the change's author."""
    reason: Reason

    def __str__(self) -> str:
        return str(self.reason)


CodedReason = (
    FailsAtGate
    | FailsInCheckout
    | FailsWithNewTests
    | NotApproved
    | UnansweredQuestion
    | AgentBlocked
    | StaleReads
    | Conflicts
    | InSeveralRounds
    | TakenOver
    | BranchMoved
)
Reason = CodedReason | str


def as_feedback(reason: Reason) -> str:
    """Return the reason why a round has not landed, in the words that the task's agent gets as feedback."""
    match reason:
        case Conflicts():
            return reason.reason
        case TakenOver():
            return str(TakenOver(reason.failed_role, as_feedback(reason.reason)))
        case BranchMoved():
            return f"{reason.commits}\n\nYour change does not fit them yet: {as_feedback(reason.reason)}"
        case _:
            return str(reason)


def last_cause(reason: Reason) -> str:
    """Return the long form of a reason, without the prefix `in N rounds:`."""
    return str(reason.reason if isinstance(reason, InSeveralRounds) else reason)


def short_form(reason: Reason) -> str:
    """Return a phrase of one line, such as `test_tax fails`."""
    match reason:
        case FailsAtGate(tests=FailedTests() as tests) | FailsInCheckout(tests=FailedTests() as tests):
            return _describe_tests(tests)
        case FailsAtGate(cause=cause) | FailsInCheckout(cause=cause) | FailsWithNewTests(cause=cause):
            return _with_detail("the check fails", cause)
        case NotApproved(objections=[Ballot(approved=False) as ballot, *_]):
            return _with_detail(f"{ballot.title} objects", ballot.comments)
        case UnansweredQuestion():
            return "its question has no answer"
        case StaleReads(paths=paths):
            return f"{first_names(paths, _NAMED_PATHS)} changed in the meantime"
        case InSeveralRounds():
            return f"{short_form(reason.reason)}, {reason.rounds} times"
        case TakenOver() | BranchMoved():
            return short_form(reason.reason)
        case _:
            return _first_line(str(reason))


def _describe_tests(tests: FailedTests) -> str:
    names = ", ".join(name.rpartition("::")[2] for name in tests.names)  # pytest puts the file first
    if others := tests.count - len(tests.names):
        names += f" and {others} more"
    return f"{names} {'fails' if tests.count == 1 else 'fail'}"


def _with_detail(phrase: str, detail: str) -> str:
    if line := _first_line(detail):
        return f"{phrase} ({line})"
    return phrase


def _first_line(text: str) -> str:
    return text.strip().partition("\n")[0][:_MAX_SHORT_CHARS].rstrip(":")
