"""The two ways in which a turn fails: the work of its agent has a fault, or the program fails. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import AgentError, CheckStillFails
from codeconvoy.schemas.parts.paid_turns import MAX_TURN_PATHS, TurnCause, TurnReason
from codeconvoy.schemas.parts.reasons import FailedTests, FailsInCheckout, short_form
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.agents.size_limits import patch_hint
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.ecosystems.failures import Fault, find_symptom
from codeconvoy.workers.presets.presets import Preset


@dataclass(frozen=True, slots=True)
class Objection:
    """A fault in an agent's work, which the agent may correct in another turn."""

    reason: str
    """The description for the user."""
    message: str
    """The description for the agent."""
    is_final: bool = False
    """If the agent does not correct it in this round, no further round is paid for."""
    is_given_once: bool = False
    """If the next turn ends with the same reason, the round ends."""
    is_fault: bool = True
    """False for a notice that the agent may leave as it is. Its turn does not count as failed."""
    check_cause: str = ""
    """Set if the fault is that the check fails."""
    failed_tests: Sequence[str] = ()
    lacks_work: bool = False
    """The agent has neither edited nor answered."""
    is_idle: bool = False
    """The agent lacks work, and neither ignored files nor refused tools explain that."""
    is_conflict: bool = False
    """The files show the fault, so a later round explains it anew, and no draft stores the message."""
    undone_paths: tuple[str, ...] = ()
    """The files in which the edits would undo the work of others."""
    is_for_message: bool = False

    @property
    def turn_cause(self) -> TurnCause:
        if self.is_for_message:
            return TurnCause(TurnReason.MESSAGE)
        if self.is_conflict or self.undone_paths:
            return TurnCause(TurnReason.CONFLICT, self.undone_paths[:MAX_TURN_PATHS])
        return TurnCause(TurnReason.CHECK if self.check_cause else TurnReason.OBJECTION)

    @property
    def phrase(self) -> str:
        """The fault in a few words, for the line that shows the user the state of the goal."""
        if not self.check_cause:
            return self.reason
        tests = FailedTests.of(self.failed_tests, str)
        return short_form(FailsInCheckout(cause=self.check_cause, tests=tests, text=self.reason))


@dataclass(slots=True)
class ObjectedTurns:
    """The turns of a round that have ended with an objection."""

    failed: int = 0
    """The number of turns whose objection was a fault."""
    is_unheeded: bool = False
    """An objection that is given once still holds after the next turn."""
    _last_reason: str = ""
    _denied: dict[str, None] = field(default_factory=dict)
    """The tools that the agent was not allowed to use, in the order of their first refusal."""
    _has_worked: bool = False

    def add(self, objection: Objection, turn: Ended) -> None:
        self.is_unheeded = objection.is_given_once and objection.reason == self._last_reason
        self._last_reason = objection.reason
        self._denied |= dict.fromkeys(turn.progress.denied)
        if not objection.lacks_work:
            self._has_worked = True
        if objection.is_fault:
            self.failed += 1

    def error_for(self, objection: Objection, last_turn: Ended, title: str, task_id: str) -> AgentError:
        """Return the error that ends a round whose agent has not corrected the fault in `objection`.

        `title` is the name of the agent's program, such as "Claude Code".
        """
        reason = f"{title}: {objection.reason}"
        if objection.is_final:
            return AgentError(f"{reason}. {patch_hint(task_id)}", retryable=False)
        if objection.check_cause:
            return CheckStillFails(reason, objection.check_cause, objection.failed_tests)
        denied = list(self._denied)
        if denied and not last_turn.progress.denied:
            reason += f". It was not allowed to use {messages.listed(denied)[:MAX_QUOTE_CHARS]}"
        is_blocked = bool(denied) and not self._has_worked  # another round would have the same permissions
        return AgentError(reason, retryable=not is_blocked)


def failure_of(preset: Preset, ended: Ended) -> AgentError | None:
    """Return the error if the program itself has failed, whatever its edits are."""
    progress = ended.progress
    title = preset.title
    reason = (progress.failure or _both_ends(ended.errors.strip()) or progress.step).strip()
    if progress.failure:
        return AgentError(f"{title}: {progress.failure[:MAX_QUOTE_CHARS]}", retryable=True)
    if ended.timed_out:
        return AgentError(f"{title} was not done in time", retryable=True)
    has_ended = progress.has_ended if preset.events is not None else ended.exit_code == 0
    if not has_ended:
        if path := _missing_argument(preset, ended.errors):
            reason = f"the sandbox has no {path!r}. Add it to the worker's CONVOY_SANDBOX_PATHS\n{reason}"
        reason = reason or ("it printed nothing" if preset.events is None else "it printed no error")
        return AgentError(f"{title} ended with {describe_status(ended.exit_code)}: {reason}", retryable=True)
    return None


def _missing_argument(preset: Preset, errors: str) -> str:
    """Return the absolute path among a program's arguments that it could not open; empty if there is none."""
    if (sighting := find_symptom(Fault.CANNOT_START, errors)) is None:
        return ""
    for path in preset.argv:
        # A script that has started puts its own path first in a line.
        if path.startswith("/") and (f" {path}: " in sighting.line or f"'{path}'" in sighting.line):
            return path
    return ""


def _both_ends(errors: str) -> str:
    """Shorten a program's stderr. Claude Code and Codex put the cause first, and a traceback has it last."""
    if len(errors) <= 2 * MAX_QUOTE_CHARS:
        return errors
    return f"{errors[:MAX_QUOTE_CHARS]} …\n{last_lines(errors, MAX_QUOTE_CHARS)}"
