"""The form that starts a job, with the defaults of convoy.toml."""

import asyncio
import math
import uuid
from collections.abc import Sequence
from pathlib import Path

from codeconvoy.orchestrator.actions.project.job_of_goals import read_project
from codeconvoy.orchestrator.client.options import make_job, make_remote_job, with_attachments
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.reach import ReachChannel, ReachQuestion
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.orchestrator.ui.board.display_text import displayed
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.visit import PageView, Visit
from codeconvoy.orchestrator.views.able_roles import why_roles_cannot_run
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.job_spec import MAX_PARALLEL, JobSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.attachments import Attachment, check_attachments, joined
from codeconvoy.schemas.parts.named_checks import shell_line
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.workers.git.remote.allowed import ANY, AllowedPlaces
from codeconvoy.workers.git.remote.remotes import without_login
from codeconvoy.workers.project_settings.defaults import JobDefaults


async def show(visit: Visit) -> PageView:
    fleet = visit.fleet
    allowed = await read_allowed(visit)
    warnings = list[str]()
    file = None
    start = None
    defaults = JobDefaults()
    project_error = ""
    if not (allowed and "repository" in visit.given):
        try:
            file, start, defaults = await asyncio.to_thread(
                read_project, Path.cwd(), fleet.cache, warnings.append
            )
        except BadInput as error:
            is_in_repository = (find_root(Path.cwd()) / ".git").exists()
            project_error = str(error) if is_in_repository or not allowed else ""
    agents = [
        name for name, role in fleet.roles.items() if not role.needs_path and role.kind is RoleKind.EDIT
    ]
    reviewers = [name for name, role in fleet.roles.items() if role.kind is RoleKind.REVIEW]
    agents = list(dict.fromkeys((*defaults.agents, *agents)))
    unable = await why_roles_cannot_run(
        fleet, (*agents, *reviewers), starts_workers=visit.control.starts_workers
    )
    values = {
        "project_error": project_error,
        "file": file,
        "start": start,
        "allowed": allowed,
        "repository": visit.given.get("repository", ""),
        "repositories": await _known_repositories(visit, allowed),
        "defaults": defaults,
        "check": shell_line(defaults.check),
        "uncommitted": warnings[:1],
        "agents": [name for name in agents if name not in unable],
        "reviewers": [name for name in (*agents, *reviewers) if name not in unable],
        "unable": {name: unable[name] for name in agents if name in unable},
        "max_parallel": MAX_PARALLEL,
        "nonce": uuid.uuid4().hex,
    }
    return PageView("new_job.html", "New goal", values, refresh_seconds=math.inf, follows_logs=False)


async def read_allowed(visit: Visit) -> tuple[str, ...]:
    """Return the patterns of the repositories that a visitor may enter in the form for a new job.

    They are the board's CONVOY_ALLOW_REPOSITORIES or, if that is unset and the board starts no workers
    itself, those of the git workers. Without any pattern a visitor may enter none, or the board's token would
    open every repository on this machine.
    """
    if own := visit.options.settings.allow_repositories:
        return tuple(map(without_login, own))
    if visit.control.starts_workers:
        return ()
    answers = await ReachChannel(visit.fleet.redis, visit.fleet.redis_prefix).ask([GIT_ROLE], ReachQuestion())
    return tuple(sorted({pattern for answer in answers for pattern in answer.allowed}))


async def _known_repositories(visit: Visit, allowed: tuple[str, ...]) -> list[str]:
    """Return the allowed repositories of recent jobs, and those that the list names in full."""
    if not allowed:
        return []
    recent = (without_login(job.spec.repository) for job in await visit.jobs() if job.spec)
    listed = (pattern for pattern in allowed if ANY not in pattern)
    return list(filter(AllowedPlaces(repositories=allowed).allows, dict.fromkeys((*recent, *listed))))


def job_of_form(form: Form, fleet: Fleet, allowed: tuple[str, ...] = ()) -> JobSpec:
    """Build the `JobSpec` from the submitted form for a new job.

    A field that was not sent or not edited keeps its default, such as the one from convoy.toml.

    Raises:
        BadInput: a field is wrong, or the repository is missing or not `allowed`.
    """
    goals, attachments = _read_goals(form)
    if form.has("plan") and len(goals) > 1:
        remedy = "Join them in one box, or start each by itself"
        raise BadInput("goals", f"a plan has one goal, not {len(goals)}", remedy)
    spec = _remote_job(form, goals, allowed) if form.has("repository") else _local_job(form, goals, fleet)
    return with_attachments(spec, (), attachments)


def _read_goals(form: Form) -> tuple[list[str], list[tuple[Attachment, ...]]]:
    """Return the goals, and the files of each. A path in a visitor's text never attaches a file."""
    goals: list[str] = []
    attachments: list[tuple[Attachment, ...]] = []
    for number, text in enumerate(form.fields.get("goals", ()), 1):
        goal = text.replace("\r\n", "\n").strip()
        files = joined(form.files.get(f"attach-{number}", ()))
        check_attachments(files, f"goal {number}")
        if files and not goal:
            raise BadInput(f"goal {number}", "it has files, but no text", "Write what its agent should do")
        if goal:
            goals.append(goal)
            attachments.append(files)
    if not goals:
        raise BadInput("goals", "no goal is written", "Give each agent something to do")
    return goals, attachments


def _read_options(form: Form) -> JobOptions:
    """Return the options whose fields are filled in."""
    agents = tuple(form.fields.get("agent", ()))
    reviewers = tuple(form.fields.get("reviewer", ()))
    model = form.text("model").strip()
    if model and len(agents) > 1:
        reason = f"it is for one agent, and {len(agents)} are chosen"
        raise BadInput("model", reason, "Choose one agent, or leave the model empty")
    return JobOptions(
        agent=agents or None,
        model=model or None,
        effort=form.text("effort") or None,
        plan=form.has("plan"),
        check=form.text("check") or None,
        prepare=form.text("prepare") or None,
        budget=form.amount("budget"),
        parallel=form.number("parallel") if form.text("parallel") else None,
        review=reviewers,
        arbiter=PERSON if len(reviewers) > 1 else None,
    )


def _remote_job(form: Form, goals: Sequence[str], allowed: tuple[str, ...]) -> JobSpec:
    if not allowed:
        remedy = "Ask the fleet's operator to set CONVOY_ALLOW_REPOSITORIES"
        raise BadInput("repository", "the board has no list of allowed repositories", remedy)
    repository = form.text("repository").strip()
    AllowedPlaces(repositories=allowed).check_repository(repository)  # before the board reads from it
    return make_remote_job(repository, form.text("ref").strip() or "HEAD", goals, _read_options(form))


def _local_job(form: Form, goals: Sequence[str], fleet: Fleet) -> JobSpec:
    options = _read_options(form)
    if not options["agent"]:
        raise BadInput("agents", "no agent is chosen", "Choose at least one")
    warnings = list[str]()  # the form has shown them
    *_, defaults = read_project(Path.cwd(), fleet.cache, warnings.append)

    def edited(name: str) -> str | None:
        # The form shows a command without its secrets, so an unchanged one is taken from the file.
        shown = displayed(shell_line(getattr(defaults, name)), fleet.redact)
        if form.has(name) and form.text(name).strip() != shown.strip():
            return form.text(name)
        return None

    options |= JobOptions(
        agent=None if options["agent"] == defaults.agents else options["agent"],
        check=edited("check"),
        prepare=edited("prepare"),
        budget=None if options["budget"] == defaults.budget else options["budget"],
        parallel=None if options["parallel"] == defaults.parallel else options["parallel"],
        include_uncommitted=form.has("uncommitted"),
    )
    return make_job(Path.cwd(), goals, options, fleet.cache, warnings.append)
