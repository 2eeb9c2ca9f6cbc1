"""The kinds of components that a process can run."""

from collections.abc import Mapping

WORKER = "worker"
FOLDS: Mapping[str, int] = {"detector": 1, "orchestrator": 2, "projector": 3}
"""The components that are not workers, and when they drain: a writer before its readers, workers first."""
READERS = ("projector", "detector")
"""The components that commands need to read the history. They start no task of an agent."""
