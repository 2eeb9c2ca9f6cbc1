"""Renders views as HTML. Every value passes the redactor, and is escaped."""

import hashlib
from typing import Any

import jinja2
from jinja2.runtime import Context
from markupsafe import Markup

from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.ui.board import text, urls
from codeconvoy.orchestrator.ui.board.markdown import render_markdown
from codeconvoy.orchestrator.ui.board.visit import PageView
from codeconvoy.orchestrator.views import titles
from codeconvoy.orchestrator.views.cost import budget_parts, cents, cost_of
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.findings import describe_findings
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.reasons import short_form
from codeconvoy.workers.redact import Redact


class Renderer:
    """The templates of a board."""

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
            *(urls.job_url, urls.task_url, urls.change_url, urls.file_url, urls.conflict_url),
            *(text.ago, text.short_duration, text.terminal_text, text.money),
            *(counted, dollars, budget_parts, cents, cost_of, short_form, describe_findings, kind_of),
            *(titles.first_line, titles.task_title, titles.job_title),
        )
        self._templates.globals |= {helper.__name__: helper for helper in helpers}
        self._templates.globals["markdown"] = self._markdown
        self._templates.globals["can_act"] = not is_read_only
        # The largest page would otherwise spend a quarter of its first load on this.
        for name in ("parts", "actions", "needs", "timeline", "diff", "result", "campaign", "job"):
            self._templates.get_template(f"{name}.html")

    def _markdown(self, source: str) -> Markup:
        html = render_markdown(text.displayed(text.terminal_text(source), self.redact))
        return Markup('<div class="prose">{}</div>').format(html)

    def content(self, view: PageView) -> str:
        """Render the part of a page that changes."""
        return self._templates.get_template(view.template).render(view.values, now=now_ms())

    def title(self, view: PageView) -> str:
        """Return the title of a page, as plain text."""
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
    """Identify the content of a page, so that a browser need not apply what it shows already."""
    return hashlib.sha256(content.encode()).hexdigest()[:16]
