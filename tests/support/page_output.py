"""Compares what commands print with the `console` blocks of a page."""

import re

from tests.support.pages import blocks

ID = r"\b(?=[a-f]*\d)[0-9a-f]{6,}(?:-[0-9a-f]{4,})*\b"
TIME = r"\d{4}-\d\d-\d\d|\d+:\d\d(?::\d\d)?|\d+\.\d+ ?s\b"
COMMAND = re.compile(r"^\$ ", re.MULTILINE)


def steps(page):
    """Yield each command of the page's `console` blocks, and the output that is printed below it."""
    for block in blocks("console"):
        if block.page == page:
            for step in COMMAND.split(block.text)[1:]:
                yield step.partition("\n")[::2]


def squeezed(text):
    """Remove empty lines and alignment, which depends on the length of ids and times."""
    return "".join(f"{' '.join(line.split())}\n" for line in text.splitlines() if line.strip())


def pattern_of(printed):
    """Any id or time matches. `…` matches the rest of a line or, on a line of its own, any lines."""
    parts = []
    for part in re.split(rf"(^…\n|…|{ID}|{TIME})", squeezed(printed), flags=re.MULTILINE):
        if part.startswith("…"):
            parts.append(".*" if part == "…" else r"(?:.*\n)*?")
        elif re.fullmatch(ID, part):
            parts.append(f"([0-9a-f-]{{{len(part)}}})")
        else:
            parts.append(f"(?:{TIME})" if re.fullmatch(TIME, part) else re.escape(part))
    return "".join(parts)
