"""Reads the number of problems that tools count by themselves."""

import re

_TOTAL = re.compile(
    r"^Found (\d+) errors?(?:\.$| in )"  # mypy, ruff, tsc
    r"|^[✖⚠] (\d+) problems? \("  # ESLint, stylelint
    r"|^(\d+) errors?, (\d+) warnings?, \d+ (?:informations?|notes?)"  # pyright
    r"|^(\d+) (?:warnings?|errors?)(?: and (\d+) errors?)? generated\.$"  # clang
    r"|^warning: `.*\) generated (\d+) warnings?(?: \((?P<repeated>\d+) duplicates?\))?"  # cargo
    r"|^error: could not compile .* due to (\d+) previous errors?"
    r"|^(?:=+ )?(?=\d+ (?:failed|passed|error|skipped|deselected).* in \d+\.\d+s\b)"  # pytest
    r"(?:(\d+) failed)?(?:.*?\b(\d+) errors?\b)?",
    re.MULTILINE,
)


def printed_total(output: str) -> int | None:
    """Add up the totals of all tools and packages. Return None if the output has none."""
    totals = [
        sum(map(int, match.groups("0"))) - 2 * int(match["repeated"] or 0)  # the sum includes that group
        for match in _TOTAL.finditer(output)
    ]
    return sum(totals) if totals else None
