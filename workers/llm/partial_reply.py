"""The part of a model's reply that has arrived so far, from which a broken request's cost is computed."""

from dataclasses import dataclass, replace

from codeconvoy.workers.llm.usage import NO_SURCHARGES, Surcharges, Tokens, valid_tokens


@dataclass(slots=True)
class PartialReply:
    """The text, finish reason and token counts of a model's reply, as far as they have arrived.

    A `ReplyReader` fills it in, event by event.
    """

    text: str = ""
    finish_reason: str = ""
    """The finish reason as the server wrote it; empty if it has sent none."""
    is_refusal: bool = False
    calls_tools: bool = False
    usage: tuple[object, object, object] | None = None
    """Input tokens (including cached ones), cached tokens and output tokens, as the server reported them."""
    tokens_written: int = 0
    surcharges: Surcharges = NO_SURCHARGES
    streamed_chars: int = 0
    """Length of all output streamed so far, including reasoning and tool arguments."""
    has_output: bool = False
    """The model has begun a block of output, which may be hidden reasoning."""
    ran_tools: bool = False
    """The server has run a tool of its own, whose results are billed as input."""
    has_error: bool = False
    """The server has ended the reply with an error."""

    @property
    def tokens(self) -> Tokens | None:
        """The usage that the server has reported so far; None if there is none, or it is impossible."""
        into, cached, out = self.usage or (None, None, None)
        if (tokens := valid_tokens(into, cached, out or 0, self.tokens_written)) is None:
            return None
        written_1h = min(self.surcharges.written_1h, tokens.written)
        return replace(tokens, surcharges=replace(self.surcharges, written_1h=written_1h))
