"""Renders the board's pages from Jinja templates. Every value has its secrets removed, and is escaped."""

import hashlib
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any
from urllib.parse import unquote

import jinja2
from jinja2.runtime import Context
from markdown_it import MarkdownIt
from markdown_it.renderer import RendererHTML
from markdown_it.token import Token
from markdown_it.utils import EnvType, OptionsDict
from markupsafe import Markup, escape

from codeconvoy.orchestrator.fleet.client_records import open_command
from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.fleet.wording import ago, counted
from codeconvoy.orchestrator.job_file.plans import plan_text
from codeconvoy.orchestrator.ui.board import display_text as text
from codeconvoy.orchestrator.ui.board import urls
from codeconvoy.orchestrator.ui.board.goal_files import gather_files
from codeconvoy.orchestrator.ui.board.highlighting import as_html, language_of, lex
from codeconvoy.orchestrator.ui.board.visit import PageView
from codeconvoy.orchestrator.views import titles
from codeconvoy.orchestrator.views.jobs.cost import budget_parts, cost_of
from codeconvoy.orchestrator.views.jobs.gate import describe_passing
from codeconvoy.orchestrator.views.jobs.goals import count_labels, most_urgent, progress
from codeconvoy.orchestrator.views.jobs.plan import describe_revision, plan_of
from codeconvoy.orchestrator.views.results.read_first import count_points
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.plan_outline import describe_step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.agent_choice import EFFORTS
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.findings import describe_findings
from codeconvoy.schemas.parts.reasons import last_cause, short_form
from codeconvoy.schemas.parts.reports import as_prose
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.workers.credentials.redact import Redact

MAX_RENDERED_CHARS = 20_000
"""The longest text that is rendered as Markdown. A longer one is shown as it is."""
_HEADING = re.compile(r"(?:^|(?<=: ))#{1,6} +(.*[^:\n]):?$", re.MULTILINE)
_WEB_ADDRESS = re.compile(r"https?://[^/]", re.IGNORECASE)


class _Renderer(RendererHTML):
    """Renders Markdown as HTML. Each method handles the type of token that it is named after."""

    def image(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        token = tokens[idx]
        description = escape(token.content)
        picture = env["pictures"].get(unquote(str(token.attrs["src"])))
        if picture is None:  # nothing is ever loaded from an address that an agent has written
            return f"[picture: {description}] <code>{escape(token.attrs['src'])}</code>"
        url = escape(urls.attached_url(picture.sha256))
        image = f'<img src="{url}" alt="{description or "A picture"}" loading="lazy">'
        link = f'<a href="{url}" target="_blank">{image}</a>'
        return f'<span class="embedded muted">{link}<span aria-hidden="true">{description}</span></span>'

    def link_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        address = escape(tokens[idx].attrs["href"])
        env["has_link"] = _WEB_ADDRESS.match(address) and not env.get("is_inside_link")
        if env["has_link"]:
            return f'<a href="{address}" title="{address}" rel="noreferrer nofollow" target="_blank">'
        return f'<span title="{address}">'

    def link_close(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        if env["has_link"]:
            return "</a>"
        return "</span>"

    def heading_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return "<p><strong>"  # a message can't add to the outline of the page

    def heading_close(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return "</strong></p>"

    def th_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return f"<{tokens[idx].tag}>"  # without its inline style, which the content security policy forbids

    td_open = th_open

    def table_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        return '<table tabindex="0">'  # a wide one scrolls, also by keyboard

    def em_open(self, tokens: Sequence[Token], idx: int, options: OptionsDict, env: EnvType) -> str:
        markup = tokens[idx].markup  # underscores are more often a part of a name, as in __init__.py
        if markup.startswith("_"):
            return markup
        return self.renderToken(tokens, idx, options, env)

    em_close = em_open
    strong_open = em_open
    strong_close = em_open


def _highlight(code: str, language: str, attributes: str) -> str:
    return "\n".join(map(as_html, lex(code.removesuffix("\n").split("\n"), language.lower())))


# Without the rule `entity`, no invisible character can be written as `&#x202e;`.
_PARSER = (
    MarkdownIt("commonmark", {"html": False, "breaks": True, "highlight": _highlight}, renderer_cls=_Renderer)
    .enable(["table", "strikethrough"])
    .disable("entity")
)
_CODE_PARSER = MarkdownIt("zero", renderer_cls=_Renderer).enable(["backticks", "link"])


@lru_cache(512)
def render_markdown(text: str, pictures: tuple[Attachment, ...] = ()) -> Markup:
    """Render Markdown as HTML. An image is shown only if its path is among `pictures`.

    The caller must have removed the text's secrets.
    """
    if len(text) > MAX_RENDERED_CHARS:
        return Markup('<p class="text">{}</p>').format(text)
    return Markup(_PARSER.render(text, {"pictures": {picture.name: picture for picture in pictures}}))


class Renderer:
    """Renders the pages of one board from the Jinja templates, with secrets removed."""

    def __init__(self, redact: Redact, *, is_read_only: bool) -> None:
        self.redact = redact

        @jinja2.pass_context  # or Jinja would also apply it to constants when it compiles them
        def finalize(context: Context, value: Any) -> Any:
            if isinstance(value, Markup | int | float):
                return value
            return text.displayed(str(value), self.redact)

        self._templates = jinja2.Environment(
            loader=jinja2.PackageLoader(__package__),
            autoescape=True,
            finalize=finalize,
            undefined=jinja2.StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        helpers = (
            *(urls.job_url, urls.result_url, urls.task_url, urls.group_url, urls.conflict_url),
            *(urls.change_url, urls.file_url, urls.picture_url, urls.attached_url),
            *(ago, text.short_duration, text.terminal_text, text.money),
            *(counted, dollars, budget_parts, cost_of, short_form, describe_findings, kind_of),
            *(titles.first_line, title_of, titles.task_title, titles.job_title, last_cause),
            *(titles.repository_title, titles.quoted_titles, titles.relation_of, most_urgent, count_points),
            *(
                count_labels,
                gather_files,
                open_command,
                describe_step,
                plan_text,
                describe_passing,
                describe_revision,
                plan_of,
            ),
        )
        self._templates.globals |= {helper.__name__: helper for helper in helpers}
        self._templates.globals["count_goals"] = progress
        self._templates.globals["spoken"] = text.spoken
        self._templates.globals["markdown"] = self._markdown
        self._templates.globals["one_line"] = self._one_line
        self._templates.globals["efforts"] = EFFORTS
        self._templates.globals["can_act"] = not is_read_only
        # The largest page would otherwise spend a quarter of its first load on this.
        for name in self._templates.list_templates():
            self._templates.get_template(name)
        language_of("README")  # the first call compiles the patterns of all file names that Pygments knows

    def _markdown(self, source: str, pictures: tuple[Attachment, ...] = ()) -> Markup:
        html = render_markdown(text.displayed(text.terminal_text(source), self.redact), pictures)
        return Markup('<div class="prose">{}</div>').format(html)

    def _one_line(self, source: str) -> Markup:
        """Return a text that may quote an agent's Markdown as running text, which can be inside a link."""
        line = as_prose(_HEADING.sub(r"\1:", text.displayed(source, self.redact)))
        return Markup(_CODE_PARSER.renderInline(line, {"is_inside_link": True}))

    def content(self, view: PageView) -> str:
        return self._templates.get_template(view.template).render(view.values, now=now_ms())

    def title(self, view: PageView) -> str:
        return f"{text.displayed(view.title, self.redact)[:100]} · codeconvoy"

    def page(self, view: PageView, *, problem: str = "", is_live: bool = True) -> str:
        content = self.content(view)
        return self._templates.get_template("page.html").render(
            title=self.title(view),
            content=Markup(content),
            digest=digest_of(content),
            problem=problem,
            is_live=is_live,
        )


def digest_of(content: str) -> str:
    """Return a short hash of a page's HTML, so that a browser can skip an update that changes nothing."""
    return hashlib.sha256(content.encode()).hexdigest()[:16]
