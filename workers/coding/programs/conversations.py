"""Copies the conversation of an agent to its user's own Claude Code or Codex, and back.

A session file also holds settings that a resumed session would take over, such as the sandbox's lack of
permission prompts, and the agent could write it. So a new file is made of the messages alone. The model's
reasoning is left out, since it is signed for the worker's account.

Only the words of the user and their model come back. The user's tools have no sandbox, so their output may
hold any file of the machine.
"""

import json
import shlex
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.proposals import AgentSession
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.presets.presets import Preset, presets

Entry = dict[str, Any]

_CLAUDE_FLAGS = ("isMeta", "isCompactSummary")
_CODEX_EVENTS = ("task_started", "item_completed", "task_complete", "user_message", "agent_message")
"""Codex shows the earlier turns from these events."""
_NOT_TYPED = ("<", "# AGENTS.md")
"""The programs send commands' output and instructions as messages of the user, which begin like this."""


class ResumableSession(NamedTuple):
    """A session file for the user's own program, and the command that resumes it."""

    file: Path
    content: bytes
    argv: tuple[str, ...]
    """The command, without the options that decide on the project's settings."""
    file_in_shell: str
    """The path of `file` as a word for a shell, which may have another home than this process."""
    siblings: str
    """A glob for the sessions beside `file` that the user may have had in the worktree."""
    preset: Preset


def conversation_for_user(
    session: AgentSession, directory: Path, environment: Mapping[str, str]
) -> ResumableSession | None:
    """Convert an agent's conversation to a session file that the user can resume in `directory`.

    Return None unless the agent is Claude Code or Codex. The session's id is a hash of the directory and the
    content, so the file never replaces a session that the user has continued.
    """
    digest = sha256(bytes(directory) + session.content).digest()
    session_id = str(uuid.UUID(bytes=digest[:16], version=4))
    entries = list(_entries(session.content))
    home = session.path.partition("/")[0]
    name = next((name for name in _CONVERTERS if presets()[name].session.startswith(f"{home}/")), None)
    if name is None or (login := presets()[name].login) is None:
        return None
    file, kept, arguments = _CONVERTERS[name](entries, session_id, directory)
    content = "".join(f"{json.dumps(entry)}\n" for entry in kept).encode()
    in_shell = f'"${{{login.variable}:-$HOME/{login.directory}}}"/{shlex.quote(file)}'
    path = login.directory_in(environment) / file
    argv = (presets()[name].program, *arguments)
    return ResumableSession(
        path, content, argv, in_shell, path.name.replace(session_id, "*"), presets()[name]
    )


def with_users_words(
    session: AgentSession, copy: ResumableSession, directory: Path, clean: Callable[[str], str]
) -> AgentSession:
    """Return an agent's session with the messages appended that the user and their own model have written.

    They are read from `copy`, which the user has resumed, and from the user's other sessions that name
    `directory`. Messages that the session has already are skipped.
    """
    entries = list(_entries(session.content))
    count = len(entries)
    known = set(_words_in(entries, clean))
    for file in sorted(copy.file.parent.glob(copy.siblings), key=lambda file: file.stat().st_mtime):
        content = file.read_bytes()
        if json.dumps(str(directory)).encode() in content:
            for words in _words_in(_entries(content), clean):
                if words not in known:
                    known.add(words)
                    entries.append(_next_entry(entries, *words))
    added = "".join(f"\n{json.dumps(entry)}" for entry in entries[count:]).encode()
    return replace(session, content=session.content.rstrip(b"\n") + added + b"\n") if added else session


def _words_in(entries: Iterable[Entry], clean: Callable[[str], str]) -> Iterator[tuple[str, str]]:
    """Yield the role and the text of each message that the user has typed, or their model has written."""
    for entry in entries:
        match entry.get("payload") or _claude_message(entry):
            case {"role": "user" | "assistant" as role, "content": str(text)}:
                texts = [text]
            case {"role": "user" | "assistant" as role, "content": list(blocks)}:
                texts = [str(block.get("text", "")) for block in blocks if isinstance(block, dict)]
            case _:
                continue
        if not any(map(entry.get, (*_CLAUDE_FLAGS, "isSidechain"))):
            yield from ((role, clean(text)) for text in texts if text and not text.startswith(_NOT_TYPED))


def _next_entry(entries: Sequence[Entry], role: str, text: str) -> Entry:
    """Return a message that follows a session's entries, in the format of its program."""
    now = {"timestamp": datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")}
    chain = [entry for entry in entries if "uuid" in entry and not entry.get("isSidechain")]
    if not chain:
        block = {"type": "input_text" if role == "user" else "output_text", "text": text}
        item = {"type": "message", "role": role, "content": [block]}
        return now | {"ordinal": len(entries), "type": "response_item", "payload": item}
    own = str(uuid.uuid4())
    message = {"id": own, "role": role, "content": [{"type": "text", "text": text}]}
    place = {key: chain[-1].get(key) for key in ("sessionId", "cwd", "isSidechain")}
    return now | place | {"type": role, "message": message, "uuid": own, "parentUuid": chain[-1]["uuid"]}


def _entries(content: bytes) -> Iterator[Entry]:
    for line in content.splitlines():
        try:
            yield decoding.from_json(line, type=Entry)
        except ValueError:  # the program skips such a line, too
            continue


type _Converted = tuple[str, Sequence[Entry], Sequence[str]]
"""The file's path in the program's directory, its entries, and the arguments that resume it."""


def _for_claude(entries: Sequence[Entry], session_id: str, directory: Path) -> _Converted:
    kept: list[Entry] = []
    nearest: dict[str, str | None] = {}
    """For each entry, the nearest one that is kept: itself, or an ancestor."""
    for entry in entries:
        own = str(entry.get("uuid"))
        parent = nearest.get(str(entry.get("parentUuid")))
        message = None if entry.get("isSidechain") else _claude_message(entry)
        nearest[own] = parent if message is None else own
        if message is not None:
            kept.append(
                {key: entry[key] for key in (*_CLAUDE_FLAGS, "timestamp") if key in entry}
                | {"type": message["role"], "message": message, "uuid": own, "parentUuid": parent}
                | {"sessionId": session_id, "cwd": str(directory), "isSidechain": False}
            )
    letters = (letter if letter.isascii() and letter.isalnum() else "-" for letter in str(directory))
    project = "".join(letters)
    file = f"projects/{project[:200]}/{session_id}.jsonl"
    return file, kept, ("--resume", session_id)


def _claude_message(entry: Entry) -> Entry | None:
    match entry:
        case {"attachment": {"type": "queued_command", "prompt": prompt}}:  # it came during a turn
            return {"role": "user", "content": prompt}
        case {"message": {"role": "user" | "assistant", "content": str()} as message}:
            return dict(message)
        case {"message": {"role": "user" | "assistant", "content": list(blocks)} as message}:
            shown = [block for block in blocks if not _has_type(block, "thinking", "redacted_thinking")]
            if shown:
                return {**message, "content": shown}
            return None
    return None


def _for_codex(entries: Sequence[Entry], session_id: str, directory: Path) -> _Converted:
    began = datetime.fromtimestamp(0, UTC)
    meta: Entry = {"id": session_id, "cwd": str(directory), "originator": "convoy", "source": "cli"}
    meta |= {"cli_version": "", "timestamp": began.isoformat()}
    payloads: list[tuple[str, Entry]] = [("session_meta", meta)]
    for entry in entries:
        match entry:
            case {"type": "session_meta", "payload": dict(first)}:
                meta |= {
                    key: first[key] for key in ("cli_version", "timestamp", "history_mode") if key in first
                }
            case {"type": "response_item", "payload": dict(item)} if _is_codex_message(item):
                payloads.append(("response_item", _without_id(item)))
            case {"type": "event_msg", "payload": dict(event)} if _has_type(event, *_CODEX_EVENTS):
                payloads.append(("event_msg", event | {"thread_id": session_id}))
            case {"type": "compacted", "payload": {"message": summary, "replacement_history": list(items)}}:
                history = [_without_id(item) for item in items if _is_codex_message(item)]
                payloads.append(("compacted", {"message": summary, "replacement_history": history}))
    try:
        began = datetime.fromisoformat(str(meta["timestamp"]))
    except ValueError:
        meta["timestamp"] = began.isoformat()
    kept = [
        {"timestamp": meta["timestamp"], "ordinal": ordinal, "type": kind, "payload": payload}
        for ordinal, (kind, payload) in enumerate(payloads)
    ]
    file = f"sessions/{began:%Y/%m/%d}/rollout-{began:%Y-%m-%dT%H-%M-%S}-{session_id}.jsonl"
    return file, kept, ("resume", session_id)


def _is_codex_message(item: object) -> bool:
    """Return whether an item is kept: neither reasoning nor instructions, which Codex writes again."""
    return isinstance(item, dict) and item.get("role") != "developer" and not _has_type(item, "reasoning")


def _without_id(item: Entry) -> Entry:
    """Return an item without its id. OpenAI refuses an id of reasoning which the request lacks."""
    return {key: value for key, value in item.items() if key != "id"}


def _has_type(item: object, *types: str) -> bool:
    return isinstance(item, dict) and item.get("type") in types


_CONVERTERS: Mapping[str, Callable[[Sequence[Entry], str, Path], _Converted]] = {
    "claude-code": _for_claude,
    "codex": _for_codex,
}
