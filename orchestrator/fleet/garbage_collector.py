"""Tunes Python's garbage collector for a process that holds many states."""

import gc

COLLECT_AFTER = (50_000, 20, 100)
"""The arguments of `gc.set_threshold`: new objects, then collections of each younger generation."""


def collect_rarely() -> None:
    """Make Python's garbage collector run rarely. The states in memory are many, live long, and hold no
    cycles: scanning them at Python's usual rate takes a third of a projector's time."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(*COLLECT_AFTER)
