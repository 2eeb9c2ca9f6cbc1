"""Finds the blockers, the parent and other related issues that an issue's Markdown refers to.

1. A field is a label with its entries: the rest of `Blocked by: …`, the list below such a line, or the
   section below such a heading, as an issue form writes it. Each reference in an entry counts.
2. In a sentence that begins with the label, the references that follow it directly count.
3. A sentence that only states an order counts: "Needs #1 to be merged first", or "#1 has to land first".
4. Words that only seem to name a blocker are returned as they are, so that a person can be asked.

Code, quotes, comments and struck text name nothing.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

_BLOCKED = r"(?:depends[ -](?:up)?on|blocked[ -](?:by|on)|blockers)"
_PARENT = r"(?:parent(?: issue)?|epic|part of)"
_REFERENCE = r"(?:https?://[^\s,;()]*\w|(?<![\w./-])[\w./-]*[#!]\d+\b)"
_NEXT_REFERENCE = re.compile(
    rf"(?i:[\s,;&]|\([^()]*\)|(?:and|issues?|prs?|mrs?|pull requests?)\s)*({_REFERENCE}|[A-Z]{{2,}}-\d+\b)"
)
"""Also matches the key of another tracker, such as SHOP-7."""
_NOTHING = re.compile(r"\W*(?:\Z|(?:none|nothing|no|n/?a)(?![\w/#-]))", re.IGNORECASE)
_ISSUE = r"(?:https?://\S{1,200}/(?:issues|pulls?|merge_requests)/|(?<![\w./-])[\w./-]*[#!])\d+\b"
_NAMED_ISSUE = rf"(?:(?:issues?|prs?|mrs?|pull requests?) )?{_ISSUE}"
_ISSUES = rf"{_NAMED_ISSUE}(?:(?: ?,| ?,? and| &) {_NAMED_ISSUE})*"
_NEEDS = r"(?:needs?|requires?)"
_DONE = r"(?:(?:be |get )?(?:merged|done|fixed|finished|resolved)|land(?:ed)?|(?:go|be) in)"
_MUST_LAND = rf"(?:must|should|(?:has|have|needs?) to) {_DONE}"
_THIS = r"(?:this(?: issue| ticket| one)?|it)"
_FIRST = rf"(?:first|before {_THIS})"
_ORDER = re.compile(
    rf"(?:(?:(?:{_THIS}|we) )?{_NEEDS} {_ISSUES}(?: (?:to )?{_DONE})?(?: {_FIRST})?"
    rf"|{_ISSUES} (?:{_MUST_LAND} {_FIRST}|blocks {_THIS})"
    rf"|(?:please )?(?:merge|land|finish) {_ISSUES} {_FIRST}) ?[.!]?",
    re.IGNORECASE,
)
_NOT_DENIED = r"(?<!not )(?<!n't )(?<!longer )(?<!was )"
_HINT = re.compile(
    rf"{_NOT_DENIED}\b(?:{_BLOCKED}|wait(?:s|ing)? (?:for|on|until))\b"
    r"[^,;]{0,100}?(?:[#!]|/(?:issues|pulls?|merge_requests)/)\d+\b"
    rf"|{_NOT_DENIED}\b{_NEEDS} (?:that |the [^,;]{{1,40}} (?:of|from|in) )?{_NAMED_ISSUE}"
    rf"|{_ISSUE}[^,;]{{0,60}}? (?:{_MUST_LAND} (?:first|before)|blocks this|is a (?:prerequisite|blocker))\b"
    rf"|{_ISSUE} first(?! ?\w)"
    rf"|\b(?:after|once|until) {_REFERENCE} (?:is (?:merged|done)|lands)|\Ablocked (?:by|on) \w.*",
    re.IGNORECASE,
)


class _Line(NamedTuple):
    text: str
    depth: int
    """The number of lists around it."""
    is_heading: bool
    begins_item: bool


def find_blockers(markdown: str) -> list[str]:
    """Return the references to blockers, and any words that seem to name one."""
    lines = _parse(markdown)
    found = [*_read_fields(lines, _BLOCKED), *_read_sentences(lines, _BLOCKED)]
    # Reports of bugs list packages and checkboxes under these labels.
    loose = _read_fields(lines, f"(?:dependenc(?:y|ies)|prerequisites?|{_NEEDS})")
    found += [entry for entry in loose if re.fullmatch(r"\S*(?:[#!]|/issues/|/pulls?/)\d+", entry)]
    for sentence in _split_sentences(lines):
        hint = _HINT.search(sentence)
        if _ORDER.fullmatch(sentence):
            found += re.findall(_ISSUE, sentence)
        elif hint and not _after_label(sentence, _BLOCKED):
            rest = re.sub(rf"(?i)\A{_BLOCKED}", "", hint[0])
            if not set(_read_entry(rest)) <= set(found):
                found.append(hint[0])
    return list(dict.fromkeys(found))


def find_parent(markdown: str) -> str:
    """Return the reference to an issue's parent; empty if it names none."""
    lines = _parse(markdown)
    entries = (*_read_fields(lines, _PARENT), *_read_sentences(lines, _PARENT))
    return next((entry for entry in entries if re.fullmatch(_REFERENCE, entry)), "")


def find_other_work(markdown: str) -> list[str]:
    """Return the references to issues and pull requests, besides the blockers and the parent."""
    related = re.findall(_ISSUE, " ".join((*find_blockers(markdown), find_parent(markdown))))
    prose = "\n".join(_split_sentences(_parse(markdown)))
    found = re.findall(rf"(?i){_ISSUE}|\b(?:[PM]R|pull request) ?\d+\b", prose)
    return [name for name in found if name not in related]


def _read_fields(lines: Sequence[_Line], label: str) -> Iterator[str]:
    for index, line in enumerate(lines):
        if field := re.fullmatch(rf"(?i)[^\w`]*{label}(?: \([^()]*\))? ?(?:[:?](.*))?", line.text):
            for entry in [field[1]] if field[1] else _select_entries(line, lines[index + 1 :]):
                yield from _read_entry(entry)


def _select_entries(label: _Line, rest: Sequence[_Line]) -> Iterator[str]:
    section = list(takewhile(lambda line: not line.is_heading, rest))
    has_list = any(line.begins_item for line in section)
    for index, line in enumerate(section):
        is_listed = line.depth > label.depth
        is_answer = label.is_heading and index == 0 and not has_list
        if is_answer or (is_listed and line.begins_item) or _leading_references(line.text):
            yield line.text
        elif not (label.is_heading or is_listed):
            return


def _read_entry(entry: str) -> list[str]:
    if _NOTHING.match(entry):
        return []
    outside_remarks = re.findall(_REFERENCE, re.sub(r"\([^()]*\)", " ", entry))
    return [*_leading_references(entry), *outside_remarks] or re.findall(_REFERENCE, entry) or [entry.strip()]


def _read_sentences(lines: Sequence[_Line], label: str) -> list[str]:
    return [found for sentence in _split_sentences(lines) for found in _after_label(sentence, label)]


def _split_sentences(lines: Sequence[_Line]) -> list[str]:
    return [sentence for line in lines for sentence in re.sub("`[^`]*`", "…", line.text).split(". ")]


def _after_label(sentence: str, label: str) -> list[str]:
    start = re.match(rf"(?i)\W*(?:this (?:issue |ticket )?|it )?(?:is )?{label}:?", sentence)
    return _leading_references(sentence[start.end() :]) if start else []


def _leading_references(text: str) -> list[str]:
    references = []
    position = 0
    while found := _NEXT_REFERENCE.match(text, position):
        references.append(found[1])
        position = found.end()
    return references


def _parse(markdown: str) -> list[_Line]:
    return list(_read_lines(SyntaxTreeNode(MarkdownIt().enable("strikethrough").parse(markdown)), 0))


def _read_lines(parent: SyntaxTreeNode, depth: int) -> Iterator[_Line]:
    for index, node in enumerate(parent.children):
        if node.type in ("paragraph", "heading", "html_block"):
            for number, row in enumerate(_render(node).split("\n")):
                text = re.sub(r"\A\[[ xX]\] ?", "", " ".join(row.split()))
                begins_item = parent.type == "list_item" and index == number == 0
                if text:
                    yield _Line(text, depth, node.type == "heading", begins_item)
        elif node.type == "list_item":
            yield from _read_lines(node, depth + 1)
        elif node.type != "blockquote" or _render(node).startswith("[!"):  # an alert is no quote
            yield from _read_lines(node, depth)


def _render(node: SyntaxTreeNode) -> str:
    match node.type:
        case "text":
            return node.content
        case "code_inline":
            return node.content if re.fullmatch(_REFERENCE, node.content) else f"`{node.content}`"
        case "softbreak" | "hardbreak":
            return "\n"
        case "html_block":  # it includes the text that follows a comment on the same line
            return re.sub(r"(?s)<!--.*?(?:-->|\Z)|<pre\b.*|<[^<>]*>", "", node.content)
        case "link" if "://" in str(node.attrs["href"]):
            return f" {node.attrs['href']} "
    return "" if node.type in ("s", "image") else "".join(map(_render, node.children))
