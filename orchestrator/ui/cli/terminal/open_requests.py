"""Formats what a running job needs of its user: answers, decisions, and the resolution of conflicts."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.ui.cli.terminal.campaign import count_line, outlook
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, one_line
from codeconvoy.orchestrator.ui.cli.terminal.plans import overview_lines
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import plan_of
from codeconvoy.orchestrator.views.needs_person.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision
from codeconvoy.orchestrator.views.titles import reply_command, short_goal, subject_of
from codeconvoy.schemas.job.plan_outline import describe_step
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.parts.reasons import short_form
from codeconvoy.schemas.text.titles import title_of

_INDENT = "  "
_LEAST_LINES = 3
"""The fewest lines that a request needs: a heading, a line of text, and a command."""


@dataclass(frozen=True, slots=True)
class Request:
    """A question, vote, conflict, plan or pilot that waits for the user, with commands to answer it.

    Its texts are not escaped.
    """

    heading: str
    paragraphs: Sequence[str]
    commands: Sequence[str]
    keys: str = ""
    """The keys for a question, whose end matters most. Of other requests, each paragraph's start does."""
    is_blocker: bool = False

    def __str__(self) -> str:
        lines = (line for text in (*self.paragraphs, *self.commands) for line in text.splitlines())
        return plain("\n".join((self.heading, *(f"{_INDENT}{line}".rstrip() for line in lines))))


def requests_of(view: JobView) -> list[Request]:
    requests = list(map(request_of_decision, view.decisions))
    if (campaign := view.campaign) is not None and campaign.pilot is Pilot.WAITING:
        job = view.job.job_id[:SHORT_ID]
        status = ", ".join((count_line(campaign), *outlook(campaign)))
        diff = f"convoy diff {job}"
        commands = (f'{diff}, and convoy tell {job} "RULE"', f"convoy approve {job}, or convoy cancel {job}")
        requests.append(Request("The pilot is done, and the campaign waits for you", (status,), commands))
    for state in view.job.tasks.values():
        if (plan := state.waiting_plan) and (shown := plan_of(view.job)):
            steps = (describe_step(number, task) for number, task in enumerate(plan.tasks, 1))
            replies = (f"convoy approve {view.job.job_id[:SHORT_ID]}, or {reply_command(state)}",)
            keys = "Press y to accept, e to edit, a to answer"
            paragraphs = (*steps, *overview_lines(shown, "convoy board"))
            requests.append(Request("The plan waits for you", paragraphs, replies, keys))
        elif state.status is TaskStatus.ASKING and state.question is not None:
            requests.append(request_of_question(state))
        elif awaits_resolution(state):
            heading = f"“{subject_of(state.task)}” conflicts with other work"
            show = f"convoy conflicts show {state.task.goal_id[:SHORT_ID]}"
            requests.append(Request(heading, (short_form(state.why),), (show,)))
    return requests


def request_of_question(state: TaskState) -> Request:
    assert state.question is not None, "the task asks"
    text = tuple(filter(None, (state.question.preamble, state.question.text)))
    is_blocker = state.question.is_blocker
    heading = f"The agent of “{subject_of(state.task)}” {'is blocked' if is_blocker else 'asks'}"
    return Request(heading, text, (reply_command(state),), "Press a to answer", is_blocker=is_blocker)


def request_of_decision(decision: OpenDecision) -> Request:
    task = decision.task_id[:SHORT_ID]
    subject = decision.path or short_goal(title_of(decision.goal))
    earlier = [f"earlier, {decision.rejection}"] if decision.rejection else []
    reply = [f"the author replied: {decision.reply}"] if decision.reply else []
    show = f"convoy task show {task}"
    if earlier:
        headline = f"A new version of “{subject}” waits for you"
    else:
        headline = f"The reviewers disagree on “{subject}”"
    return Request(
        headline,
        (*earlier, *reply, *map(str, decision.ballots)),
        (f"{show} --diff", f'convoy approve {task}, or convoy reject {task} "WHY"'),
    )


def request_lines(requests: Sequence[Request], width: int, height: int) -> list[Text]:
    """Return as much of the requests as fits into `height` lines. The first one gets the most room."""
    lines: list[Text] = []
    for number, request in enumerate(requests):
        left = height - len(lines)
        later = len(requests) - number - 1
        lines_for_later = 1 if later else 0
        if number and left < _LEAST_LINES + len(request.commands) - 1 + lines_for_later:
            more = f"… {counted(later + 1, 'other request')} for you: convoy status"
            return [*lines, Text(more, "yellow")]
        lines += _lines(request, width, max(left // 2, left - _LEAST_LINES * later))
    return lines


def _lines(request: Request, width: int, height: int) -> Iterator[Text]:
    room = max(1, height - 1 - len(request.commands))
    inner = max(1, width - len(_INDENT))
    text = [line for paragraph in request.paragraphs for line in _wrapped(paragraph, inner)]
    commands = [request.keys] if request.keys else list(request.commands)
    if len(text) > room and request.keys:
        text = text[-room:]
        commands[-1] += ", and to read all of it"
    elif len(text) > room:
        text = [fitted(one_line(paragraph), inner).rstrip() for paragraph in request.paragraphs[-room:]]
    heading = one_line(request.heading)
    if cell_len(heading) > width:  # cut the goal, and keep the words after it
        start, quote, end = heading.rpartition("”")
        heading = fitted(start, width - len(quote + end)).rstrip() + quote + end
    yield Text(heading, "bold yellow")
    yield from (Text(_INDENT + line) for line in text)
    yield from (Text(_INDENT + command, "bold") for command in commands)


def _wrapped(paragraph: str, width: int) -> list[str]:
    text = Text("\n".join(plain(line).expandtabs(4) for line in paragraph.splitlines() if line.strip()))
    return [line.plain.rstrip() for line in text.wrap(Console(width=width), width, overflow="fold")]
