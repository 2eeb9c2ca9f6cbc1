"""The message that lists the user's attachments for an agent."""

from collections.abc import Mapping

from codeconvoy.schemas.attachments import Attachment

_INTRODUCTION = (
    "The user has attached these files. They are read-only, and no part of the project. Open those that you "
    "have not seen yet, at the path after the arrow:"
)
_EXPIRED = "no longer available. If you need it, say so, and don't guess its content"


def attachment_list(paths: Mapping[Attachment, str]) -> str:
    """List files with their paths in the sandbox. A file that has expired has an empty path."""
    if not paths:
        return ""
    lines = (f"* {file.name} -> {path or _EXPIRED}" for file, path in paths.items())
    return "\n".join((_INTRODUCTION, *lines))
