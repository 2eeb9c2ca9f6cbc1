"""The workspace's fold: it decides which proposals land, and in which order. Begin with `landing`."""

from codeconvoy.schemas.workspace.state import (
    NO_FILE,
    NO_ROUND,
    OPEN,
    Base,
    Conflict,
    File,
    JobEnd,
    Round,
    Workspace,
)

__all__ = ["NO_FILE", "NO_ROUND", "OPEN", "Base", "Conflict", "File", "JobEnd", "Round", "Workspace"]
