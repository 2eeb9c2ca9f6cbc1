"""Finds the files of a failed merge in old records, which name them only as `PATH: reason; PATH: reason`."""

import re

_NAME = re.compile(r"(?<![\w.-])[\w.-]+(?=: )")


def names_in_reason(reason: str) -> list[str]:
    """Return the names of those files. Other words before a colon are among them."""
    return _NAME.findall(reason)
