"""The line that names what a job's coding agents lack, compared with the same programs in a terminal."""

import os
from collections.abc import Iterable, Iterator

from codeconvoy.orchestrator.fleet.connection import is_users_machine
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import Routine
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.personal.omissions import (
    Omission,
    describe_omissions,
    omitted_settings,
)
from codeconvoy.workers.coding.programs.presets import Preset, presets
from codeconvoy.workers.coding.programs.program import has_internet, may_grant_internet

_WEB = Omission("the web", "", "add --internet")
_ON_SHARED_FLEET = Omission("your personal setup", "", "a shared fleet gets only what you commit")


def setup_notes(settings: Settings, spec: JobSpec, roles: Iterable[Role]) -> Iterator[str]:
    """Yield a line for each program of these roles that lacks something.

    Raises:
        BadInput: the user's files can't be read, or are too large.
    """
    by_preset: dict[str, Role] = {}
    for role in roles:
        if role.options.get("preset") in presets() and role.options.get("personal") != "false":
            by_preset.setdefault(role.options["preset"], role)
    for name, role in by_preset.items():
        preset = presets()[name]
        omissions = [_ON_SHARED_FLEET]
        if is_users_machine(settings):
            omissions = list(_personal_omissions(settings, spec, preset))
            if may_grant_internet(role, is_own_machine=True) and not (spec.internet or has_internet(role)):
                omissions.append(_WEB)
        if omissions:
            line = f"{preset.title} works without: {describe_omissions(omissions)}"
            yield Routine(line) if omissions == [_WEB] else line


def _personal_omissions(settings: Settings, spec: JobSpec, preset: Preset) -> Iterator[Omission]:
    if preset.personal is None:
        yield Omission("your personal setup", "", "commit what it needs")
        return
    clone = spec.repository if os.path.exists(f"{spec.repository}/.git") else ""
    copies = PersonalCopies(preset.personal, preset.login, os.environ, clone)
    shared = [entry.partition("=")[0] for entry in settings.sandbox_variables]
    for content in (*copies.read_further_settings(), *copies.settings):
        yield from omitted_settings(preset.personal, content, shared)
    yield from copies.omissions
