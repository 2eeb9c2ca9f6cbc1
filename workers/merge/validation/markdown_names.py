"""Finds what a Markdown page names: headings, link references, footnotes and anchors."""

import re
from collections.abc import Iterator
from typing import Any

from markdown_it import MarkdownIt

from codeconvoy.workers.merge.validation.data_names import read_names as read_data
from codeconvoy.workers.merge.validation.duplicate_names import Name

_FRONT_MATTER = re.compile(rb"\A---[ \t]*\r?\n(.*?)^---[ \t]*(?:\r?\n|\Z)", re.DOTALL | re.MULTILINE)
_FOOTNOTE = re.compile(r"^\[(\^[^\]\s]+)\]:", re.MULTILINE)
_EMPHASIS = re.compile(r"[*_`~]")
_ANCHOR = re.compile(r"""<[^<>]*\s(?:id|name)\s*=\s*["']?([^"'\s>]+)""", re.IGNORECASE)


def read_names(form: str, content: bytes) -> Iterator[Name]:
    """Yield the names of a page. A heading is qualified by those above it: `changes 1.0 added`."""
    if front := _FRONT_MATTER.match(content):
        yield from read_data("yaml", front[1])
        content = content[front.end() :]
    blocks = MarkdownIt("commonmark").enable("table").disable("inline")
    environment: dict[str, Any] = {}
    above: list[tuple[int, str]] = []
    tokens = blocks.parse(content.decode("utf-8", "replace"), environment)
    for token, inner in zip(tokens, [*tokens[1:], None], strict=True):
        if token.type == "heading_open" and inner is not None:
            level = int(token.tag[1:])
            above = [heading for heading in above if heading[0] < level]
            text = _EMPHASIS.sub("", inner.content).casefold()
            above.append((level, f"{'#' * level} {' '.join(text.split())}"))
            yield Name(0, " ".join(text for _, text in above))
        elif token.type in ("inline", "html_block"):
            yield from (Name(0, f"#{anchor}") for anchor in _ANCHOR.findall(token.content))
            yield from (Name(0, f"[{note}]") for note in _FOOTNOTE.findall(token.content))
    links = environment.get("references", {})
    # The same link twice is harmless: changelogs refer to one pull request in several places.
    others = [
        link["label"]
        for link in environment.get("duplicate_refs", ())
        if link["href"] != links[link["label"]]["href"]
    ]
    yield from (Name(0, f"[{label.casefold()}]") for label in (*links, *others))
