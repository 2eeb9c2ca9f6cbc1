"""Keeps the flat field names that `JobState` and `TaskState` had before they were split into parts.

Each name can be read as a property and passed to the constructor.
"""

import inspect
from collections.abc import Mapping
from operator import attrgetter
from typing import Any

import msgspec

MOVED_FIELDS: Mapping[str, Mapping[str, str]] = {
    "JobState": {
        "has_preflight": "switches.has_preflight",
        "remembers_votes": "switches.remembers_votes",
        "has_pauses": "switches.has_pauses",
        "submission": "submissions.first",
        "waiting": "submissions.unanswered",
        "refusal": "submissions.refusal",
        "working": "slots.working",
        "queue": "slots.queue",
        "wants_gate": "gate.is_wanted",
        "publishing": "gate.publishing",
        "is_publish_due": "gate.is_publish_due",
        "addressed": "inbox.addressed",
        "has_questions": "inbox.has_questions",
        "seen_at": "pauses.seen_at",
        "paused_until": "pauses.until",
        "paused_ms": "pauses.total_ms",
        "pause": "pauses.reported",
        "closes": "closing.attempts",
        "close_deadline": "closing.deadline",
        "is_closed": "closing.is_done",
    },
    "TaskState": {
        "needs": "dependencies.needs",
        "dependants": "dependencies.dependants",
        "is_blocked": "dependencies.is_blocked",
        "mark": "wait.answered_before",
        "reminders": "wait.reminders",
        "is_delayed": "wait.is_delayed",
        "merge": "conflict.merge",
        "proposed_at": "conflict.proposed_at",
        "strategy": "conflict.strategy",
        "after_rework": "conflict.after_rework",
        "votes": "discussion.votes",
        "reply": "discussion.reply",
        "approval": "discussion.approval",
        "question": "conversation.question",
        "delivered": "conversation.delivered",
        "free_rounds": "extra_rounds.free",
        "overtaken": "extra_rounds.overtaken",
    },
}
"""The part and the field that each old name has moved to, by class."""


class WithMovedFields(msgspec.StructMeta):
    """The metaclass of the structs in `MOVED_FIELDS`."""

    _moved: Mapping[str, str]

    def __init__(cls, name: str, *args: Any, **options: Any) -> None:
        cls._moved = MOVED_FIELDS.get(name) or cls._moved  # a subclass inherits them
        for old, path in cls._moved.items():
            if not hasattr(cls, old):
                setattr(cls, old, property(attrgetter(path)))

    def __call__(cls, *args: Any, **fields: Any) -> Any:
        """Create a state, and put the values of old names into their parts."""
        moved = {cls._moved[old]: fields.pop(old) for old in fields.keys() & cls._moved.keys()}
        state = super().__call__(*args, **fields)
        for path, value in moved.items():
            part, name = path.split(".")
            state = msgspec.structs.replace(state, **{part: getattr(state, part).updated(**{name: value})})
        return state

    @property
    def __signature__(cls) -> inspect.Signature:
        own: inspect.Signature = super().__signature__
        moved = (inspect.Parameter(old, inspect.Parameter.KEYWORD_ONLY, default=...) for old in cls._moved)
        return own.replace(parameters=[*own.parameters.values(), *moved])
