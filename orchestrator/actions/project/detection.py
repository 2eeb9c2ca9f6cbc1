"""Chooses settings for a project that has none: for `convoy init`, and for the targets of a group."""

import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, replace

from codeconvoy.orchestrator.actions.project.hooks import detect_hooks
from codeconvoy.orchestrator.actions.project.job_of_goals import Warn
from codeconvoy.orchestrator.actions.project.services import detect_services, lacks_mysql
from codeconvoy.orchestrator.fleet.addresses import is_users_machine
from codeconvoy.orchestrator.fleet.connection import credentials_of, roles_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.job_file.model_checks import require_model
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.project_setup import ProjectSettings, SetupRequest
from codeconvoy.schemas.parts.services import Services
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.coding.programs.subscriptions import MissingAccount, has_usable_login
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.ecosystems.repository import (
    UNKNOWN_COMMANDS,
    Layout,
    detect_layout,
    join_commands,
)
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.roles.factory import check_declared
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_NAMES_SHOWN = 20


def files_of(tree: SnapshotTree) -> ProjectFiles:
    """Return a tree's files as the input for detecting a project's commands.

    Detection then counts a program as installed only if it is on this machine's PATH.
    """
    return replace(tree.project_files, is_installed=lambda name: bool(shutil.which(name)))


def detect_defaults(files: ProjectFiles, directory: str, warn: Warn) -> JobDefaults:
    """Return the commands, services and hooks that `convoy init --no-preflight` would write for a folder."""
    layout = detect_layout(files.inside(directory))
    report_gaps(layout, warn)
    services, _ = detect_services(files, directory)
    return JobDefaults(services=services, hooks=detect_hooks(files), **asdict(join_commands(layout.projects)))


def request_setup(files: ProjectFiles, directory: str) -> SetupRequest:
    """Detect a folder's `prepare`, check and services, as the request for a job that sets the project up.

    The request also has the reason why detection is not enough, if it is not. An agent then finds the
    settings.
    """
    try:
        detected = ProjectSettings.of(detect_defaults(files, directory, lambda _: None))
    except BadInput as error:
        return SetupRequest(shortfall=str(error))
    gap = detection_gap(detect_layout(files.inside(directory)), files, directory, detected.services)
    return SetupRequest(detected=detected, shortfall=gap)


def detection_gap(layout: Layout, files: ProjectFiles, directory: str, services: Services) -> str:
    """Return why the detected check may miss some of the project's tests; empty if no reason is known.

    An example is a CI file that starts MySQL, if no such service was detected.
    """
    if unknown := layout.left_out.get(UNKNOWN_COMMANDS):
        return f"no commands are known for {first_names(unknown, _NAMES_SHOWN)}"
    if not any(project.kind.check for project in layout.projects):
        return "no tests were found"
    if lacks_mysql(files, directory, services):  # tests often skip themselves silently without their database
        return "CI runs tests with MySQL or MariaDB, which is not set up"
    return ""


def report_gaps(layout: Layout, warn: Warn) -> None:
    """Warn the user of the parts of the project that the detected check does not test."""
    for project in layout.projects:
        if project.kind.caveat:
            warn(f"Note: {project.kind.caveat}")
    for why, names in layout.left_out.items():
        warn(f"Also found, and not set up: {first_names(names, _NAMES_SHOWN)} ({why})")


def choose_agent(settings: Settings, roles: Mapping[str, Role], warn: Warn) -> str:
    """Return the first coding agent that can run here. Else warn, and prefer one that is installed."""
    credentials = credentials_of(settings, roles, os.environ)
    unusable: dict[str, BadInput] = {}
    for role in (role for role in roles.values() if not role.needs_path):
        try:
            check_declared(role, credentials)
            require_model(role, {})
        except BadInput as error:
            unusable[role.name] = error
        else:
            return role.name
    if not unusable:
        raise BadInput("--agent", "no role is a coding agent", "Add one to the roles file (CONVOY_ROLES)")
    installed = [name for name, why in unusable.items() if isinstance(why, MissingAccount)]
    logged_in = [name for name in installed if has_usable_login(roles[name], os.environ)]
    name = (*logged_in, *installed, *unusable)[0]
    if not installed:  # otherwise the caller reports the missing account
        warn(f"Warning: no coding agent can run here yet (see `convoy roles`). {name}: {unusable[name]}")
    return name


def missing_accounts(settings: Settings, agents: Iterable[str]) -> Iterator[MissingAccount]:
    """Yield the error with which `convoy run` would refuse each agent that has no key or subscription."""
    if not is_users_machine(settings):  # the workers have the keys
        return
    roles = roles_of(settings)
    credentials = credentials_of(settings, roles, os.environ)
    for name in filter(roles.__contains__, agents):
        try:
            check_declared(roles[name], credentials)
        except BadInput as error:
            if isinstance(error, MissingAccount):
                yield error
