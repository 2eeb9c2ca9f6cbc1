"""Chooses the title and the prose of a pull request from what its authors have written. Pure."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.results.undone import UNDONE
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.parts.reports import MAX_DESCRIPTION_CHARS, MAX_TEXT_CHARS, AgentReport, Section
from codeconvoy.schemas.proposals import SCRIPT_AUTHOR
from codeconvoy.workers.agents.last_message import read_last_message
from codeconvoy.workers.forge.markdown import block, bounded, inline, prose
from codeconvoy.workers.git.trailers import one_line
from codeconvoy.workers.git.writing.commit_text import is_trailer
from codeconvoy.workers.runtime.projection.protocol import Change

TITLE_CHARS = 100
_LATER_CHARS = 1_500
_WRAP = re.compile(r"(?<=\S)\n(?=[^\W\d]|[`(\"'])")


class AuthorText(NamedTuple):
    """The title and description that one task's agent has proposed for the pull request.

    A text is empty if the task has only inherited it from an earlier task of the goal.
    """

    author: TaskView
    title: str
    description: str


@dataclass(frozen=True)
class ProposedGoal:
    """A goal with work in a pull request."""

    goal: GoalView
    changes: Sequence[Change]
    """The changes of its authors that were not undone, the oldest first."""

    @cached_property
    def texts(self) -> list[AuthorText]:
        """The title and description that each task of the goal has proposed, the oldest first.

        Tasks that were undone, or that have stopped without a change, are left out.
        """
        texts = []
        before = AgentReport()
        for author in self.goal.authors:
            if not author.state.changed and author.state.status is not TaskStatus.DONE:
                continue  # the task that finishes its draft takes over its texts
            report = author.state.task.report or before
            # An agent may give the title of its own goal to the whole pull request.
            is_repeated = bool(read_last_message(author.answer).text(Section.PR_TITLE))
            title = report.pr_title if report.pr_title != before.pr_title or is_repeated else ""
            description = report.pr_description if report.pr_description != before.pr_description else ""
            if author.undone_status != UNDONE:
                texts.append(AuthorText(author, title, description))
            before = report
        return texts

    @property
    def title(self) -> str:
        """The title for a pull request that has only this goal.

        The agent's proposed title or first commit title is preferred to the goal's own, since it follows the
        project's style.
        """
        first = self.goal.authors[0].state.task
        if self._finder or first.path:  # the job's other tasks have the same goal
            return self.goal.title
        titles = [text.title for text in self.texts[:1]] + [change.summary for change in self.changes[:1]]
        return next(filter(None, titles), self.goal.title)

    @property
    def script(self) -> str:
        return next(filter(None, (text.author.state.task.script for text in reversed(self.texts))), "")

    @property
    def is_by_script(self) -> bool:
        """Whether a script, and no agent, has made all changes of the goal."""
        return bool(self.changes) and all(change.role == SCRIPT_AUTHOR for change in self.changes)

    def description(self, *, is_nested: bool) -> str:
        """Return the goal's part of the pull request's description, as Markdown.

        That is the latest description by its agents, followed by the titles of the commits that came later.
        `is_nested` means that the text goes below a heading, as one of several goals.
        """
        if self._finder:
            return f"This fixes problems that this command lists:\n\n{block(self._finder, MAX_TEXT_CHARS)}"
        if not self.texts:
            return ""
        position = max((index for index, text in enumerate(self.texts) if text.description), default=0)
        latest = self.texts[position]
        written = latest.description or "\n\n".join(self._from_report(latest.author))
        notes = "\n\n".join(self.goal.report.notes if self.goal.report else ())  # any may be a caveat
        parts = [prose(text, MAX_DESCRIPTION_CHARS, is_nested=is_nested) for text in (written, notes)]
        tasks = (text.author.state.task for text in self.texts[position + 1 :])
        later = {task.task_id for task in tasks if not task.carried}
        if titles := [change.summary for change in self.changes if change.task_id in later]:
            lines = [f"- {inline(title, TITLE_CHARS)}" for title in titles]
            if not written.strip():  # or the later changes would read as the whole work
                parts.append(inline(self.title, TITLE_CHARS))
            parts += ["**Later changes:**", bounded(lines, _LATER_CHARS)]
        return "\n\n".join(filter(None, parts))

    @property
    def _finder(self) -> str:
        spec = self.goal.authors[0].job.spec
        return spec.until if spec else ""

    def _from_report(self, author: TaskView) -> Iterator[str]:
        """Yield the paragraphs that stand in for a description."""
        report = author.state.task.report or AgentReport()
        body = _body_of(self.changes[0].message) if self.changes else ""
        yield body or report.did
        if tested := (self.goal.report or report).tested:
            yield f"**Tested:**\n{tested}"


def choose_title(goals: Sequence[ProposedGoal], plan: str, undone_at: int) -> str:
    """Return the title of a pull request, such as `Add paging (and 2 more)`; empty without goals.

    A title that an agent has proposed in a follow-up is for the whole pull request. It replaces the titles
    of all goals that existed then, so only later goals count as "more".

    Args:
        goals: the oldest first.
        plan: the goal that a planner has divided, if any.
        undone_at: the time of the last undo. Earlier titles for the whole may name work that is gone.
    """
    titles = [plan] if plan else [goal.title for goal in goals]
    if len(goals) == 1 and not plan:
        titles = [text.title for text in goals[0].texts[:1] if text.title] or titles
    revised = [text for goal in goals for text in goal.texts[1:] if text.title]
    latest = max(revised, key=lambda text: text.author.job.submitted_at, default=None)
    if latest is not None and (written_at := latest.author.job.submitted_at) >= undone_at:
        joined = (goal for goal in goals if goal.goal.authors[0].job.submitted_at > written_at)
        titles = [latest.title, *(goal.title for goal in joined)]
    if not titles:
        return ""
    first, *others = dict.fromkeys(titles)
    return one_line(first, TITLE_CHARS) + (f" (and {len(others)} more)" if others else "")


def _body_of(message: str) -> str:
    """Return the body of a commit message. Its sentences are unwrapped, since forges keep line breaks."""
    lines = [line for line in message.split("\n")[1:] if not is_trailer(line)]
    body = "\n".join(lines).strip()
    return body if "```" in body else _WRAP.sub(" ", body)
