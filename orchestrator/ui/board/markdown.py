"""Renders agents' Markdown. HTML stays text, a picture is never loaded, and only web addresses are links."""

import re
from collections.abc import Sequence
from functools import lru_cache

from markdown_it import MarkdownIt
from markdown_it.renderer import RendererHTML
from markdown_it.token import Token
from markdown_it.utils import EnvType, OptionsDict
from markupsafe import Markup, escape

from codeconvoy.orchestrator.ui.board.highlighting import as_html, lex

MAX_RENDERED_CHARS = 20_000
"""A longer text is shown as it is."""
_WEB_ADDRESS = re.compile(r"https?://[^/]", re.IGNORECASE)


class _Renderer(RendererHTML):
    """Each method renders the tokens of its name."""

    def image(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        token = tokens[idx]
        return f"[picture: {escape(token.content)}] <code>{escape(token.attrs['src'])}</code>"

    def link_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        env["address"] = address = escape(tokens[idx].attrs["href"])
        if _WEB_ADDRESS.match(address):
            return f'<a href="{address}" title="{address}" rel="noreferrer nofollow" target="_blank">'
        return f'<span title="{address}">'

    def link_close(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return "</a>" if _WEB_ADDRESS.match(env["address"]) else "</span>"

    def heading_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return "<p><strong>"  # a message can't add to the outline of the page

    def heading_close(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return "</strong></p>"

    def th_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return f"<{tokens[idx].tag}>"  # without its inline style, which the content security policy forbids

    td_open = th_open

    def em_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        markup = tokens[idx].markup  # underscores are more often a part of a name, as in __init__.py
        return markup if markup.startswith("_") else self.renderToken(tokens, idx, options, env)

    em_close = strong_open = strong_close = em_open


def _highlight(code: str, language: str, attributes: str) -> str:
    return "\n".join(map(as_html, lex(code.removesuffix("\n").split("\n"), language.lower())))


# Without the rule `entity`, no invisible character can be written as `&#x202e;`.
_PARSER = (
    MarkdownIt("commonmark", {"html": False, "breaks": True, "highlight": _highlight}, renderer_cls=_Renderer)
    .enable(["table", "strikethrough"])
    .disable("entity")
)


@lru_cache(512)
def render_markdown(text: str) -> Markup:
    """Return a text as HTML. The caller has removed its secrets."""
    if len(text) > MAX_RENDERED_CHARS:
        return Markup('<p class="text">{}</p>').format(text)
    return Markup(_PARSER.render(text))
