"""The pieces of Markdown that all generated pages use."""

import re

from tests.support.avro_schemas import one_line


def table(header, rows):
    """Return a table, or nothing if there are no rows."""
    lines = [f"| {' | '.join(map(_cell, row))} |" for row in rows]
    if lines:
        return "\n".join((f"| {' | '.join(header)} |", "|---" * len(header) + "|", *lines))
    return ""


def _cell(text):
    assert "|" not in text, f"forges and MkDocs disagree on how to escape a bar in a table: {text}"
    return one_line(text)


def heading_link(title, text="", page=""):
    anchor = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
    return f"[{text or title}]({page}#{anchor})"


def code_list(values, conjunction="or"):
    """Return values as in "`a`, `b` or `c`"."""
    return word_list((f"`{value}`" for value in values), conjunction)


def word_list(words, conjunction):
    *others, last = words
    if others:
        return f"{', '.join(others)} {conjunction} {last}"
    return last
