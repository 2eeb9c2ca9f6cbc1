"""Lists what a job's coding agents lack, such as the web, compared with the same programs in a terminal."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath

from pygit2 import Blob, Tree

from codeconvoy.orchestrator.fleet.addresses import is_users_machine
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import Routine
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import Role, has_personal_setup
from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.personal.git_hooks import find_own_hooks, refuse_push_hook
from codeconvoy.workers.coding.programs.personal.lost_guards import require_guards
from codeconvoy.workers.coding.programs.personal.omissions import (
    Omission,
    committed_entries,
    describe_omissions,
    omitted_settings,
    other_settings,
    shell_settings,
)
from codeconvoy.workers.coding.programs.program import has_internet, may_grant_internet
from codeconvoy.workers.coding.programs.restrictions.in_sandbox import arrives_as_restriction
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.presets.presets import Preset, presets

_WEB = Omission("the web", "", "add --internet")
_ON_SHARED_FLEET = Omission("your personal setup", "", "a shared fleet gets only what you commit")


def setup_notes(settings: Settings, spec: JobSpec, roles: Iterable[Role]) -> Iterator[str]:
    """Yield a line for each coding agent of a job that lacks the web, or parts of the user's personal setup.

    An example is "Claude Code works without: the web (add --internet)".

    Raises:
        BadInput: the user's files can't be read or are too large, or a guard would stay behind.
    """
    by_preset: dict[str, Role] = {}
    personal = list(filter(has_personal_setup, roles))
    for role in personal:
        if role.options.get("preset") in presets():
            by_preset.setdefault(role.options["preset"], role)
    edits_clone = not spec.changes_nothing and os.path.exists(f"{spec.repository}/.git")
    if personal and edits_clone and is_users_machine(settings):
        find_own_hooks(Path(spec.repository), spec.hooks, os.environ)
        if spec.pull_request:
            refuse_push_hook(spec.repository, os.environ)
    for name, role in by_preset.items():
        preset = presets()[name]
        omissions = [_ON_SHARED_FLEET]
        if is_users_machine(settings):
            omissions = list(_personal_omissions(settings, spec, preset, spec.internet or has_internet(role)))
            if _could_ask_for_web(spec, role):
                omissions.append(_WEB)
        if omissions:
            line = f"{preset.title} works without: {describe_omissions(omissions)}"
            yield Routine(line) if omissions == [_WEB] else line


def _could_ask_for_web(spec: JobSpec, role: Role) -> bool:
    """Return whether a job lacks the web, and its command would get it with `--internet`."""
    if spec.internet or has_internet(role):
        return False
    purpose = spec.purpose
    is_fix = spec.pull_request is not None and bool(spec.pull_request.feedback)
    if purpose.is_update or purpose.is_upkeep or is_fix:
        return False
    if spec.changes_nothing or spec.issue:  # `plan`, `init` and `tickets` have no such option
        return False
    if spec.group and purpose.is_continuation:
        return False
    return may_grant_internet(role, is_own_machine=True)


def _personal_omissions(
    settings: Settings, spec: JobSpec, preset: Preset, has_web: bool
) -> Iterator[Omission]:
    if preset.personal is None:
        yield Omission("your personal setup", "", "commit what it needs")
        return
    clone = spec.repository if os.path.exists(f"{spec.repository}/.git") else ""
    copies = PersonalCopies(preset.personal, preset.login, os.environ, clone)
    shared = [entry.partition("=")[0] for entry in settings.sandbox_variables]
    require_guards(preset, copies, os.environ, shared, has_internet=has_web)
    read_committed = partial(_committed_settings, spec, settings.cache)
    committed = set(committed_entries(preset.personal, read_committed))
    omissions: list[Omission] = []
    shell = shell_settings(preset.personal, os.environ)
    for content in (*copies.read_further_settings(), *copies.settings, shell):
        omissions += omitted_settings(preset.personal, content, shared)
    for content in copies.settings:  # the further files hold the program's state, too
        others = other_settings(preset.personal, content)
        omissions += (one for one in others if not arrives_as_restriction(preset, content, one.name))
    yield from (omission for omission in omissions if omission not in committed)
    yield from copies.omissions


def _committed_settings(spec: JobSpec, cache: Path, name: str) -> Iterator[object]:
    """Yield the settings files of this name in the job's commit, from its directory upwards."""
    try:
        source = open_source(spec.repository, spec.ref, cache)
    except BadInput, Unavailable:  # perhaps only the workers can read the repository
        return
    tree = source.repo[source.commit].peel(Tree)
    directory = PurePosixPath(spec.directory)
    for folder in (directory, *directory.parents):
        with suppress(KeyError, ValueError):  # a missing or malformed file gives the agent nothing
            if isinstance(file := tree[str(folder / name)], Blob):
                yield parse_document(file.data.decode("utf-8-sig"), name)
