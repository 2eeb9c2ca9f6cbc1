"""The prompt of the live view: a text, the choice of an agent, or a confirmation."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from prompt_toolkit.buffer import Buffer
from prompt_toolkit.document import Document
from prompt_toolkit.filters import Condition
from prompt_toolkit.selection import SelectionState

from codeconvoy.schemas.parts.agent_choice import PARTS

TEXT = "text"
type Values = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Dialog:
    """A prompt of the live view: a label, fields to fill in, and the function that acts on them.

    A prompt without fields asks for yes or no.
    """

    label: str
    fields: Values
    """The first value of each field."""
    send: Callable[[Values], Awaitable[str]]
    """Acts on the fields, and returns the outcome for the user."""


class TypedFields:
    """Holds what the user types. A text that was not sent returns when its prompt is opened again."""

    def __init__(self) -> None:
        self.prompt: Dialog | None = None
        is_closed = Condition(lambda: not self.fields)
        self.buffers = {name: Buffer(read_only=is_closed) for name in (TEXT, *PARTS)}
        self.unsent: dict[str, Values] = {}
        """By the label of the prompt."""
        self._position = 0

    @property
    def fields(self) -> list[str]:
        return list(self.prompt.fields) if self.prompt else []

    @property
    def values(self) -> Values:
        return {name: self.buffers[name].text.strip() for name in self.fields}

    @property
    def focused(self) -> Buffer:
        names = self.fields or [TEXT]
        return self.buffers[names[self._position % len(names)]]

    def open(self, prompt: Dialog) -> None:
        self.prompt = prompt
        self._position = 0
        for name, value in self.unsent.pop(prompt.label, prompt.fields).items():
            buffer = self.buffers[name]
            buffer.reset(Document(value))
            if value and value == prompt.fields[name]:  # typing replaces a suggestion
                buffer.selection_state = SelectionState(0)
                buffer.selection_state.enter_shift_mode()

    def move(self, offset: int) -> None:
        self._position += offset

    def close(self, *, keeps_text: bool) -> None:
        if self.prompt is not None and keeps_text:
            self.keep(self.prompt, self.values)
        self.prompt = None

    def keep(self, prompt: Dialog, values: Values) -> None:
        if values != prompt.fields:
            self.unsent[prompt.label] = values
