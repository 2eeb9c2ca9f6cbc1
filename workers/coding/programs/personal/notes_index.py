"""Lists the notes of applied goals in the index of Claude Code's memory. The agent reads each on demand."""

import re
from collections.abc import Mapping

INDEX = "MEMORY.md"
_MAX_LINES = 200
_MAX_BYTES = 25_000
"""Claude Code loads this much of its index."""
_MAX_SUMMARY_CHARS = 150
_DESCRIPTION = re.compile(r"(?m)^description:(.*)")


def with_notes(index: bytes, notes: Mapping[str, bytes]) -> bytes:
    """Return the text of MEMORY.md with a link and a summary for each of `notes`, which are files by name.

    An existing line that links to a file of the same name is removed.
    """
    lines = index.decode(errors="replace").splitlines()
    lines = [line for line in lines if not any(f"]({name})" in line for name in notes)]
    for name, content in notes.items():
        text = content.decode(errors="replace")
        summary = found[1] if (found := _DESCRIPTION.search(text)) else text
        lines.append(
            f"- [{name.removesuffix('.md')}]({name}): {' '.join(summary.split())[:_MAX_SUMMARY_CHARS]}"
        )
    return "".join(f"{line}\n" for line in lines).encode()


def limit_index(index: bytes) -> bytes:
    lines = index[:_MAX_BYTES].decode(errors="ignore").splitlines(keepends=True)
    return "".join(lines[:_MAX_LINES]).encode()
