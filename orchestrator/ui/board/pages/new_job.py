"""The form that starts a job, with the defaults of convoy.toml."""

import asyncio
import math
import re
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from codeconvoy.orchestrator.actions.project.job_of_goals import read_project
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.display_text import displayed
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.visit import PageView, Visit
from codeconvoy.orchestrator.views.able_roles import why_roles_cannot_run
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MAX_PARALLEL, JobSpec
from codeconvoy.schemas.named_checks import shell_line
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.votes import PERSON

_SEPARATOR = re.compile(r"^---[ \t]*$", re.MULTILINE)


async def show(visit: Visit) -> PageView:
    fleet = visit.fleet
    warnings = list[str]()
    values: Mapping[str, Any]
    try:
        file, start, defaults = await asyncio.to_thread(
            read_project, Path.cwd(), fleet.cache, warnings.append, include_uncommitted=False
        )
    except BadInput as error:
        values = {"project_error": str(error)}
    else:
        agents = [
            name for name, role in fleet.roles.items() if not role.needs_path and role.kind is RoleKind.EDIT
        ]
        reviewers = [name for name, role in fleet.roles.items() if role.kind is RoleKind.REVIEW]
        agents = list(dict.fromkeys((*defaults.agents, *agents)))
        unable = await why_roles_cannot_run(
            fleet, (*agents, *reviewers), starts_workers=visit.control.starts_workers
        )
        values = {
            "project_error": "",
            "file": file,
            "start": start,
            "defaults": defaults,
            "check": shell_line(defaults.check),
            "uncommitted": warnings[:1],
            "agents": [name for name in agents if name not in unable],
            "reviewers": [name for name in (*agents, *reviewers) if name not in unable],
            "unable": {name: unable[name] for name in agents if name in unable},
            "max_parallel": MAX_PARALLEL,
            "nonce": uuid.uuid4().hex,
        }
    return PageView("new_job.html", "New job", values, refresh_seconds=math.inf, follows_logs=False)


def job_of_form(form: Form, fleet: Fleet) -> JobSpec:
    """Return the job that the form asks for. A field that is not sent or not edited overrides nothing.

    Raises:
        BadInput: a field is wrong, or there is no repository.
    """
    goals = [goal.strip() for goal in _SEPARATOR.split(form.text("goals")) if goal.strip()]
    if not (agents := tuple(form.fields.get("agent", ()))):
        raise BadInput("agents", "none is chosen", "Choose at least one")
    warnings = list[str]()  # the form has shown them
    *_, defaults = read_project(Path.cwd(), fleet.cache, warnings.append, include_uncommitted=False)

    def edited(name: str) -> str | None:
        # The form shows a command without its secrets, so an unchanged one is taken from the file.
        shown = displayed(shell_line(getattr(defaults, name)), fleet.redact)
        if form.has(name) and form.text(name) != shown:
            return form.text(name)
        return None

    reviewers = tuple(form.fields.get("reviewer", ()))
    parallel = form.number("parallel") if form.has("parallel") else None
    budget = form.amount("budget")
    arbiter = PERSON if len(reviewers) > 1 else None
    options = JobOptions(
        agent=None if agents == defaults.agents else agents,
        plan=form.has("plan"),
        check=edited("check"),
        prepare=edited("prepare"),
        budget=None if budget == defaults.budget else budget,
        parallel=None if parallel == defaults.parallel else parallel,
        include_uncommitted=form.has("uncommitted"),
        review=reviewers,
        arbiter=arbiter,
    )
    return make_job(Path.cwd(), goals, options, fleet.cache, warnings.append)
