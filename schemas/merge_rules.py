"""The rules of the strategy `structural`, and which of them need the job's check.

Records store the rules as strings, so that a new rule needs no new schema.
"""

from collections.abc import Iterable
from enum import StrEnum


class MergeRule(StrEnum):
    """A kind of conflict that is resolved on syntax trees. docs/guides/conflicts.md has examples."""

    IMPORTS = "imports"
    LAYOUT = "layout"
    DEFINITIONS = "definitions"
    PROSE = "prose"
    FIELDS = "fields"
    KEYWORDS = "keywords"
    ENTRIES = "entries"
    CHANGELOG = "changelog"
    PARAMETERS = "parameters"
    STATEMENTS = "statements"
    ELEMENTS = "elements"
    NEIGHBOURS = "neighbours"
    PARTS = "parts"
    DECLARATIONS = "declarations"
    OPTIONS = "options"


SAFE_RULES = frozenset(
    {MergeRule.IMPORTS, MergeRule.LAYOUT, MergeRule.DEFINITIONS, MergeRule.PROSE}
    | {MergeRule.FIELDS, MergeRule.KEYWORDS, MergeRule.ENTRIES, MergeRule.CHANGELOG}
)
"""The rules whose results are trusted like a clean merge by git. Folds read this set: never remove a rule."""

MAX_CONFIRMATIONS = 8
"""The most merges that one task's author has to confirm. Further merges rely on the check alone."""


def needs_check(rules: Iterable[str]) -> bool:
    """Return whether a merge by these rules may land only after the job's check has passed on it."""
    return not SAFE_RULES.issuperset(rules)
