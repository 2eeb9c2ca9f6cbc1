"""Chooses a method of merging that gives the tested tree, which is that of a plain merge."""

from collections.abc import Sequence

from codeconvoy.schemas.errors import BadInput

FAST_FORWARD = "fast-forward-only"
PLAIN_METHODS = ("squash", "merge")
"""They give that tree for any head. A squash comes first, since it keeps a linear history linear."""


def fitting_methods(allowed: Sequence[str], *, has_merges: bool, is_behind: bool = True) -> list[str]:
    """Return those of some methods that give the tested tree."""
    fitting = set(PLAIN_METHODS)
    if not has_merges:  # a rebase drops merge commits, with the resolutions and repairs in them
        fitting |= {"rebase", "rebase-merge"}
    if not is_behind:
        fitting.add(FAST_FORWARD)
    return [method for method in allowed if method in fitting]


def why_none_fits(allowed: Sequence[str], base: str) -> str:
    if not allowed:
        return f"the settings and the rules of {base} leave no method of merging"
    if FAST_FORWARD in allowed:
        return f"it can only be fast-forwarded, and lacks commits of {base}"
    return f"{base} allows only a rebase, which would drop the changes in its merge commits: allow squashing"


def refused_merge(obstacle: str) -> BadInput:
    return BadInput("pull_request", obstacle, "Correct the cause, or merge it on the forge")
