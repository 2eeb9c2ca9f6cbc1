"""Finds the tools of a request that the model's server runs itself, outside the agent's sandbox."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

_CLIENT_TOOL = re.compile(
    r"function|custom|namespace|local_shell|apply_patch|function_?declarations|computer\w*"
    r"|(bash|text_editor|memory)_\d+",
    re.IGNORECASE,
)
_WEB_TOOL = re.compile(r"web_?(search|fetch)|google_?(search|maps)|url_?context|^mcp", re.IGNORECASE)
_TOOL_FIELDS = ("web_search_options", "mcp_servers")
_REFERENCES = ("previous_response_id", "conversation", "prompt", "cachedContent")


def may_grow(document: Mapping[str, Any]) -> bool:
    """Return whether the server may bill more input than a request's body holds.

    That happens if the server runs tools itself, such as a web search, or if the request refers to something
    that the server stores, such as `previous_response_id`.
    """
    return any(_server_tools(document)) or any(map(document.get, _REFERENCES))


def web_tools(document: Mapping[str, Any]) -> list[str]:
    """Return the tools with which the server would reach the internet for the agent."""
    return sorted({name for name in _server_tools(document) if _WEB_TOOL.search(name)})


def without_search(holder: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request, or a part of it, without OpenAI's web search, which Codex offers in every call."""
    kept = dict(holder)
    for name in ("tools", "input"):
        if isinstance(items := holder.get(name), list):
            kept[name] = [
                without_search(item) if isinstance(item, dict) else item
                for item in items
                if not (isinstance(item, dict) and item.get("type") == "web_search")
            ]
    return kept


def _server_tools(document: Mapping[str, Any]) -> Iterator[str]:
    yield from (name for name in _TOOL_FIELDS if document.get(name) not in (None, []))
    # OpenAI's newer models get their tools in items of the input, and in namespaces.
    holders = [document, *_objects(document.get("input"))]
    while holders:
        for tool in _objects(holders.pop().get("tools")):
            holders.append(tool)
            names = tool if "contents" in document and "type" not in tool else [tool.get("type") or "custom"]
            if not _runs_in_client(tool):
                yield from (name for name in map(str, names) if not _CLIENT_TOOL.fullmatch(name))


def _runs_in_client(tool: Mapping[str, Any]) -> bool:
    """Return whether a tool that can run on either side is set to run in the agent."""
    match tool:
        case {"type": "tool_search", "execution": "client"} | {
            "type": "shell",
            "environment": {"type": "local"},
        }:
            return True
    return False


def _objects(value: object) -> list[dict[str, Any]]:
    return [item for item in (value if isinstance(value, list) else [value]) if isinstance(item, dict)]
