"""Reads the model and the reasoning effort from an agent's first request, and refuses a wrong effort.

Claude Code silently lowers or omits an effort that the model lacks, or that its `maxEffortLevel` forbids.
Only its request shows that. Later requests may be those of subagents, which have their own settings.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from codeconvoy.schemas.errors import AgentError


def read_effort(document: Mapping[str, Any]) -> str:
    match document:
        case {"output_config": {"effort": str(effort)}} | {"reasoning": {"effort": str(effort)}}:
            return effort
    return ""


def is_side_request(document: Mapping[str, Any]) -> bool:
    """Return whether an agent's request is not part of its main conversation.

    Examples are a request for a session's title, and the summary that Codex gets from its former model.
    """
    is_compaction = '"request_kind":"compaction"' in str(document.get("client_metadata"))
    return is_compaction or not (document.get("tools") or "reasoning" in document)


@dataclass(slots=True)
class FirstRequest:
    """Checks the reasoning effort of an agent's first main request, and reports its model and effort once."""

    effort: str = ""
    """The chosen effort; empty if any will do."""
    report: Callable[[str, str], Awaitable[None]] | None = None
    """Gets the model and the effort of the request. None once that has been seen."""

    async def check(self, model: str, document: Mapping[str, Any]) -> None:
        """Raise `AgentError` if the agent's first main request lacks the reasoning effort the user chose.

        This runs before the request is paid for. If the effort is right, it is reported, with the model.
        """
        if self.report is None or is_side_request(document):
            return
        effort = read_effort(document)
        if self.effort not in ("", effort):
            instead = f"at {effort} effort" if effort else "without an effort"
            raise AgentError(
                f"the agent would call {model} {instead}, since that model or its settings don't allow "
                f'{self.effort}. Retry with another --model or --effort, or with --effort ""'
            )
        await self.note(model, effort)

    async def note(self, model: str, effort: str) -> None:
        report, self.report = self.report, None
        if report is not None:
            await report(model, effort)
