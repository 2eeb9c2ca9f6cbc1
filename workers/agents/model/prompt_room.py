"""Chooses the files that fit into a prompt, and names those that are left out."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.agents.contract import Context
from codeconvoy.workers.agents.model.fences import file_part
from codeconvoy.workers.agents.model.repo_map.repo_map import MapExcerpt, RepoMap, show
from codeconvoy.workers.agents.prompt_parts import fenced
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.source_code import tokens

MAX_NAMED = 50
"""The most omitted files that a prompt names. Further ones are only counted."""


@dataclass(frozen=True, slots=True)
class Fitting:
    """A part of a prompt, cut to the available room, with a count of the files that were left out."""

    text: str = ""
    left_out: int = 0
    """The number of files that did not fit."""
    shown: frozenset[str] = frozenset()
    """The files that it shows as a whole."""


def others_part(context: Context, room: int) -> Fitting:
    shown = {context.task.path, *writable(context)}
    parts = {
        version.path: (version, "\n\n" + file_part("Another file, to know of and not to be changed", version))
        for version in context.others
        if version.path not in shown
    }
    if sum(len(part) for _, part in parts.values()) > room:
        room -= len(_left_out([version for version, _ in parts.values()]))
    text = ""
    left_out = list[SeenFile]()
    for version, part in parts.values():
        if len(text) + len(part) <= room:
            text += part
            shown.add(version.path)
        else:
            left_out.append(version)
    return Fitting(text + _left_out(left_out), len(left_out), frozenset(shown))


def _left_out(versions: Sequence[SeenFile]) -> str:
    if not versions:
        return ""
    named = [f"{v.path} ({len(v.content or b''):,} bytes)" for v in versions[:MAX_NAMED]]
    more = [f"{len(versions) - MAX_NAMED:,} more"] if len(versions) > MAX_NAMED else []
    return f"\n\nLeft out for their size, do not guess what is in them: {', '.join(named + more)}."


def map_part(whole: RepoMap, in_full: Collection[str], room: int) -> Fitting:
    longest = MapExcerpt(text="", defined=0, listed=whole.files, files=whole.files)
    shown = show(whole, max(0, min(room, tokens.room(whole.tokens)) - len(_format_map(longest))), in_full)
    return Fitting(_format_map(shown) if shown.text else "", shown.left_out)


def _format_map(shown: MapExcerpt) -> str:
    seen = shown.defined + shown.listed
    return "\n\n" + "\n".join(
        (
            fenced(
                "A map of other files: what they define, without bodies; of some the path only", shown.text
            ),
            f"The map shows {seen:,} of {shown.files:,} other files, of {shown.listed:,} the path only.",
        )
    )


def too_long(context: Context, size: int, limit: int) -> AgentError:
    files = {context.file.path: context.file}
    files |= {version.path: version for version in context.others if version.path in writable(context)}
    sizes = ", ".join(f"{path} has {len(v.content or b''):,} bytes" for path, v in files.items() if path)
    return AgentError(
        f"the prompt would have {size:,} characters, the role's limit is {limit:,}{sizes and f' ({sizes})'}. "
        "Split the file, let the task write fewer files, or take a model with more context; "
        "the role's option max_prompt_chars sets the limit"
    )
