"""Keeps track of which messages of the user a running agent has been given."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.workers.coding.turns.attached_files import AttachedFiles
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.messages import user_messages
from codeconvoy.workers.presets.presets import Picture


@dataclass(slots=True)
class Inbox:
    """The messages that the user has sent to one task, and how many of them its agent has received."""

    messages: Sequence[UserMessage] = ()
    read: Callable[[], Awaitable[Sequence[UserMessage]]] | None = None
    """Returns the task's messages from the projection. None: the task takes no messages."""
    taken: int = 0
    """The number of the last message that was passed to the agent's program."""
    seen: int = 0
    """The number of the last message that has reached the model. Later ones may wait in the program."""
    delivered: int = 0
    """The value of `taken` at the end of the last turn. A stopped program may have lost later messages."""
    files: AttachedFiles | None = None
    """Holds the attachments of the task, and of all of `messages`."""

    @property
    def unread(self) -> Sequence[UserMessage]:
        return [message for message in self.messages if message.number > self.taken]

    @property
    def has_interrupt(self) -> bool:
        return any(message.interrupts for message in self.unread)

    async def refresh(self) -> None:
        """Fetch new messages. If that fails until the agent ends, its job starts another round for them."""
        if self.read is not None:
            last = self.messages[-1].number if self.messages else 0
            with suppress(Unavailable):
                new = [message for message in await self.read() if message.number > last]
                if self.files is not None:
                    await self.files.install(_attachments_of(new))
                self.messages = (*self.messages, *new)

    def skip_settled(self) -> None:
        """Drop the user's messages that were delivered before the latest follow-up.

        A script would otherwise carry out those requests again. Rules and the answers to questions are kept.
        """
        latest = max((message.number for message in self.messages if message.is_follow_up), default=0)
        last_settled = min(latest - 1, self.delivered)
        self.messages = [
            message
            for message in self.messages
            if message.number > last_settled or message.is_rule or message.question
        ]

    def take(self, *, is_resumed: bool = False) -> str:
        """Return the unread messages as one text for the agent; empty if there are none."""
        if unread := self.unread:
            self.taken = unread[-1].number
        return paragraphs(user_messages(unread, is_resumed=is_resumed), self.attach(_attachments_of(unread)))

    def attach(self, attachments: Sequence[Attachment], *, shows_pictures: bool = True) -> str:
        """Return a text that lists these attachments for the agent's next message.

        With `shows_pictures`, the pictures among them are also queued for that message.
        """
        if self.files is None:
            return ""
        if shows_pictures:
            self.files.show(attachments)
        return self.files.describe(attachments)

    def take_pictures(self) -> Sequence[Picture]:
        return self.files.take_pictures() if self.files else ()


def _attachments_of(messages: Sequence[UserMessage]) -> Sequence[Attachment]:
    return joined(*(message.attachments for message in messages))
