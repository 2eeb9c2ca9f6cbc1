"""Makes agents' text safe to post on a forge, and updates the sections of a pull request's description.

Safe text has no HTML, mentions, commands or secrets. Each section is enclosed in hidden markers with a hash
of its text, so a section that a person has edited is recognised, and is not overwritten.
"""

import re
from collections.abc import Mapping, Sequence

from markdown_it import MarkdownIt

from codeconvoy.schemas.ids import sha256
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.forge.checkboxes import carry_ticks, ticks_of, with_ticks
from codeconvoy.workers.git.references import defuse, defuse_code, defuse_quick_actions
from codeconvoy.workers.git.trailers import one_line

_OUTDATED = (
    "> **The next part may be outdated:** it was edited by hand, so later changes have not updated it."
)
_MARKUP = re.compile(r"[\\`*_\[\]<>&|~$]")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")
_COMMENT = re.compile(r"(?<!`)<!--(?:(?!\n\n#|<!--).)*?-->", re.DOTALL)
_ACTIVE = re.compile(
    r"<(?=[A-Za-z/!?])"  # HTML
    r"|[!\[](?=\[)"  # a picture, also as Gitea's [[URL]]
    r"|&(?=#|\w+;)|(?<!\\)(?=\\[-/_:])"  # an entity or an escape, which could spell a mention
    r"|`(?=``)|~(?=~~)|>(?=>>)|\$(?=\$)"  # a block that would take in the text after it
)
_LOCAL_PICTURE = re.compile(r"(?P<code>`[^`\n]*`)|!\[(?P<text>[^\[\]\n]*)\]\((?!https?:)(?P<path>[^()\n]+)\)")
_LANGUAGE = re.compile(
    r"(?:ba)?sh|c|console|cpp|cs(?:harp|s)?|diff|go|html|java(?:script)?|[jt]sx?|json|kotlin|php|py(?:thon)?"
    r"|ruby|rust|shell|sql|swift|toml|typescript|xml|ya?ml"
)
"""Languages that forges only highlight. Others may be drawn, or offered as a commit."""


def inline(text: str, limit: int) -> str:
    """Return a text as one line of Markdown without markup, mentions, references or secrets."""
    return _MARKUP.sub(r"\\\g<0>", defuse(one_line(PATTERN_REDACTOR(text), limit)))


def block(text: str, limit: int, language: str = "text") -> str:
    """Return a text as a fenced code block, cut to `limit`, without commands, markers or secrets.

    The fence is longer than any run of backticks in the text, so the text can't close the block.
    """
    text = _without_markers(defuse_code(_cleaned(text, limit)))
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}{language}\n{text}\n{fence}"


def prose(text: str, limit: int, *, is_nested: bool = False) -> str:
    """Return an agent's Markdown without HTML, pictures, mentions, references, commands or secrets.

    The result must begin a paragraph. Code blocks are moved out of lists and quotes, since forges disagree
    on where a nested one ends. `is_nested`: it follows a heading, so its own headings get smaller.
    """
    text = _cleaned(text, limit)
    lines = text.split("\n")
    parts = []
    position = 0
    for token in MarkdownIt("commonmark", {"html": False}).disable("inline").parse(text):
        if is_nested and token.type == "heading_open" and token.map:
            lines[token.map[0]] = re.sub("^#{1,4} ", r"##\g<0>", lines[token.map[0]])
        elif token.type == "fence" and token.map:
            language = token.info if _LANGUAGE.fullmatch(token.info) else "text"
            parts.append(_inert("\n".join(lines[position : token.map[0]])))
            parts.append(block(token.content, limit, language))
            position = token.map[1]
    parts.append(_inert("\n".join(lines[position:])))
    return "\n\n".join(filter(None, parts))


def prose_line(text: str, limit: int) -> str:
    """Return an agent's Markdown as `prose` does, but on one line, as for an item of a list."""
    return _inert(one_line(_cleaned(text, limit), limit))


def quoted_start(text: str, limit: int) -> str:
    """Return the start of a comment as a quote of one line, without what it quotes itself."""
    own = re.sub(r"(?m)^ *(?:>|```).*", "", _COMMENT.sub(" ", text))
    return f"> {prose_line(' '.join(own.split()), limit)}"


def bounded(items: Sequence[str], limit: int, separator: str = "\n") -> str:
    """Join the first items that fit into `limit` characters, and count the others."""
    size = 0
    for number, item in enumerate(items):
        size += len(item) + len(separator)
        if size > limit:
            return separator.join((*items[:number], f"- and {len(items) - number:,} more"))
    return separator.join(items)


def user_text(text: str) -> str:
    """Return a user's own Markdown, with GitLab's quick actions and codeconvoy's markers disabled.

    Unlike an agent's text, it may mention people.
    """
    return _without_markers(defuse_quick_actions(_CONTROL.sub("", text).strip()))


def _without_markers(text: str) -> str:
    return text.replace("<!-- convoy:", "<!-- convoy\N{ZERO WIDTH SPACE}:")


def marker(*words: str) -> str:
    """Return the HTML comment `<!-- convoy:WORDS -->`, which marks a text and is hidden on a forge."""
    return f"<!-- convoy:{' '.join(words)} -->"


def new_body(sections: Mapping[str, str]) -> str:
    """Join named sections. Each is marked with a hash of its text, by which a later edit is recognised."""
    return "\n\n".join(_marked(name, text) for name, text in sections.items())


def updated_body(body: str, sections: Mapping[str, str]) -> tuple[str, list[str]]:
    """Replace the sections that no person has edited, and put a warning above other outdated ones.

    Return the text, and the outdated sections that stay.
    """
    kept = []
    for name, text in sections.items():
        begin = f"<!-- convoy:begin {name} "
        body = re.sub(rf"{re.escape(_OUTDATED)}\s*(?={begin})", "", body)
        if f"{begin}{_digest(text)} " in body:
            continue
        if match := unedited_section(body, name):
            shown = carry_ticks(match["text"], match["ticks"], text)
            body = body[: match.start()] + _marked(name, text, shown) + body[match.end() :]
            continue
        if (edited := _section(body, name)) and edited["text"].strip():
            body = body.replace(begin, f"{_OUTDATED}\n\n{begin}", 1)
        if text:
            kept.append(name)
    return body, kept


def unedited_section(body: str, name: str) -> re.Match[str] | None:
    """Find a section with its markers, unless a person has edited or removed it. A tick is no edit."""
    match = _section(body, name)
    if match and match["digest"] == _digest(with_ticks(match["text"], match["ticks"])):
        return match
    return None


def has_sections(body: str, name: str = "") -> bool:
    return f"<!-- convoy:begin {name}" in body


def _cleaned(text: str, limit: int) -> str:
    text = PATTERN_REDACTOR(_CONTROL.sub("", text)).strip("\n")
    return text[:limit] + "…" if len(text) > limit else text


def _inert(text: str) -> str:
    # A zero-width space, unlike a backslash, looks the same inside and outside of a code span.
    visible = _LOCAL_PICTURE.sub(_describe_picture, _COMMENT.sub(" ", text)).strip()
    return _ACTIVE.sub("\\g<0>\N{ZERO WIDTH SPACE}", defuse(visible))


def _describe_picture(found: re.Match[str]) -> str:
    """Name a picture from a sandbox, whose path would be a broken link."""
    return found["code"] or f"“{found['text'] or found['path']}” (a picture, not uploaded here)"


def _section(body: str, name: str) -> re.Match[str] | None:
    begin = rf"<!-- convoy:begin {name} (?P<digest>\w+) (?P<ticks>\w*) ?-->"
    return re.search(rf"{begin}(?P<text>.*?)<!-- convoy:end {name} -->", body, re.DOTALL)


def _marked(name: str, text: str, shown: str = "") -> str:
    """Put a text between markers. `shown` is the same text with people's ticks."""
    begin = marker(*filter(None, ("begin", name, _digest(text), ticks_of(text))))
    return "\n\n".join(filter(None, (begin, shown or text, marker("end", name))))


def _digest(text: str) -> str:
    # A browser changes the line ends of the whole text when a person edits any part of it.
    return sha256(" ".join(text.split()).encode())[:12]
