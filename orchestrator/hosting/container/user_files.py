"""Finds the user's files that a fleet reads, and their places in the container.

Most are optional, so nothing fails if one is left out: a gateway's key would go to the vendor, and a private
package would be fetched from the public index.
"""

import os
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs.personal.committed import real_path
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.presets.presets import of_all_presets, presets
from codeconvoy.workers.sandbox.toolchains.shared_files import split_entry
from codeconvoy.workers.sandbox.toolchains.toolchains import CERTIFICATE_VARIABLES

HOME = Path("/home/.convoy")

_OF_TOOLS = gather(lambda ecosystem: ecosystem.user_settings)
_IN_HOME = (
    *of_all_presets(lambda preset: preset.home_paths),
    *(".aws", ".config/gcloud", ".netrc", ".config/git/ignore", ".config/git/attributes"),
    *(path for path in _OF_TOOLS if not path.startswith("/")),
)
_MOVED_BY = {
    **{preset.login.directory: preset.login.variable for preset in presets().values() if preset.login},
    ".config/gcloud": "CLOUDSDK_CONFIG",
    ".config/pnpm": "PNPM_CONFIG_HOME",
    ".config": "XDG_CONFIG_HOME",
    ".cargo": "CARGO_HOME",
}
_NAMED_IN_GIT = {".config/git/ignore": "core.excludesfile", ".config/git/attributes": "core.attributesfile"}
_OF_SYSTEM = (
    *(f"/etc/{preset.managed}" for preset in presets().values() if preset.managed),
    *(path for path in _OF_TOOLS if path.startswith("/")),
)
_NAMING_FILES = (
    *CERTIFICATE_VARIABLES,
    "CONVOY_ROLES",
    *of_all_presets(lambda preset: preset.file_variables),
    *("AWS_CA_BUNDLE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    *("GOOGLE_APPLICATION_CREDENTIALS", "NETRC"),
    *gather(lambda ecosystem: ecosystem.settings_variables),
)
_AWS_TOKEN_CACHES = ("sso/cache", "login/cache")
"""The folders of `~/.aws` that the container may write.

botocore fails if it can't save a renewed token, and a copy would miss the user's next login.
"""
_LINK_DEPTH = 3
"""The number of path levels that are searched for symlinks: enough for `skills/NAME/SKILL.md`."""


@dataclass(slots=True)
class UserFiles:
    """The files and folders that the container gets to read."""

    sources: dict[Path, Path] = field(default_factory=dict)
    """The host's path for each path in the container.

    The host's paths have no symlinks, since an engine on a Mac resolves those in its VM.
    """
    variables: dict[str, str] = field(default_factory=dict)
    """The variables that name some of them, with the paths that they have in the container."""
    writable: dict[Path, Path] = field(default_factory=dict)
    """The folders within `sources` that the container may also write, by their path in the container."""


def find_user_files(settings: Settings, environment: Mapping[str, str], git: Mapping[str, str]) -> UserFiles:
    files = UserFiles()
    for target, source in _settings_files(environment, git, settings.cache):
        if target not in files.sources and os.path.exists(source):
            files.sources[target] = real_path(source)
            files.sources |= _linked_files(real_path(source), target)
    if aws := files.sources.get(HOME / ".aws"):
        caches = {HOME / ".aws" / name: aws / name for name in _AWS_TOKEN_CACHES}
        files.writable = {
            place: cache
            for place, cache in caches.items()
            if os.path.isdir(cache) and real_path(cache) == cache
        }

    def show(path: str) -> str:
        real = real_path(path)
        if os.path.exists(real):  # else the command reports it
            files.sources[real] = real
        return str(real)

    files.variables = {name: show(path) for name in _NAMING_FILES if (path := environment.get(name))}
    shared = []
    for name, named_source in map(split_entry, settings.sandbox_files):
        # The file may be a symlink that leads out of the repository; its own place decides who gets it.
        place = real_path(Path(named_source).parent) / Path(named_source).name
        if os.path.exists(place):
            files.sources[place] = real_path(place)
            if place.is_symlink():
                files.sources[_destination(place, place)] = real_path(place)
        shared.append(f"{name}={place}" if name else str(place))
    files.sources |= {Path(path): real_path(path) for path in settings.sandbox_paths if os.path.exists(path)}
    lists = {"CONVOY_SANDBOX_FILES": shared, "CONVOY_SANDBOX_PATHS": list(settings.sandbox_paths)}
    files.variables |= {name: ":".join(entries) for name, entries in lists.items() if entries}
    return files


def store_instructions(folder: Path, clone: Path, environment: Mapping[str, str]) -> None:
    """Copy the user's personal instructions for each coding agent into `folder`, which the container mounts.

    The files are not mounted themselves, since a mounted file misses an edit that replaces it.
    """
    folder.mkdir(mode=0o700, exist_ok=True)
    for preset in presets().values():
        if preset.personal:
            try:
                copies = PersonalCopies(preset.personal, preset.login, environment, str(clone))
                content = msgspec.json.encode(copies.instructions())
            except BadInput as error:  # it must stop only this program's agents
                content = msgspec.json.encode((error.field, error.reason, error.remedy))
            file = folder / preset.personal.directory
            file.parent.mkdir(parents=True, exist_ok=True)
            (folder / "partial").write_bytes(content)
            (folder / "partial").replace(file)  # a worker may be reading it


def _settings_files(
    environment: Mapping[str, str], git: Mapping[str, str], cache: Path
) -> Iterator[tuple[Path, Path]]:
    """Yield places in the container, each with a file that may belong there. The first that exists counts."""
    home = Path(environment.get("HOME") or "/nonexistent")
    for name in _IN_HOME:
        if chosen := git.get(_NAMED_IN_GIT.get(name, "")):
            yield HOME / name, Path(os.path.expanduser(chosen))
            continue
        moved = (
            Path(environment[variable], Path(name).relative_to(folder))
            for folder, variable in _MOVED_BY.items()
            if environment.get(variable) and Path(name).is_relative_to(folder)
        )
        yield HOME / name, next(moved, home / name)
    for name in ("pip/pip.conf", "go/env"):
        yield HOME / ".config" / name, home / "Library/Application Support" / name
    for name in ("pnpm/auth.ini", "pnpm/config.yaml"):
        yield HOME / ".config" / name, home / "Library/Preferences" / name
    yield from ((Path(path), Path(path)) for path in _OF_SYSTEM)
    for preset in presets().values():
        if os.path.isdir(preset.managed_on_macos):
            yield Path("/etc", preset.managed), _copy_for_vm(Path(preset.managed_on_macos), cache)


def _copy_for_vm(folder: Path, cache: Path) -> Path:
    """Return a copy of a folder in the cache. A Mac shares the user's home with its VMs, but not /Library.

    The copy is named after its content, so a running container never reads half a file.
    """
    try:
        files = [(str(path), path.read_bytes()) for path in sorted(folder.rglob("*")) if path.is_file()]
        copy = cache.absolute() / f"managed-{sha256(ascii(files).encode()).hexdigest()[:12]}"
        if not copy.exists():
            cache.mkdir(parents=True, exist_ok=True)
            with TemporaryDirectory(dir=cache) as scratch:
                partial = Path(scratch, copy.name)
                shutil.copytree(folder, partial, copy_function=shutil.copyfile)
                partial.chmod(0o700)
                try:
                    partial.rename(copy)
                except OSError:
                    if not copy.exists():  # else another command was faster
                        raise
    except OSError as error:
        remedy = "Check that you can read it, and write to CONVOY_CACHE"
        raise BadInput(str(folder), f"it can't be copied for the container: {error}", remedy) from error
    return copy


def _linked_files(folder: Path, target: Path) -> dict[Path, Path]:
    """Return what the symlinks of a folder lead to. Dotfile managers make them, and they would dangle.

    Only the folder's own entries and the agents' instructions count: the rest is history, which changes.
    """
    personal = (preset.personal for preset in presets().values() if preset.personal)
    folders = {"managed-settings.d", *(glob for setup in personal for glob in setup.paths)}
    globs = ["*", *(f"{name}{'/*' * depth}" for name in sorted(folders) for depth in range(1, _LINK_DEPTH))]
    links: dict[Path, Path] = {}
    for path in (path for glob in globs for path in sorted(folder.glob(glob))):
        if path.is_symlink() and os.path.exists(path) and real_path(path.parent) == path.parent:
            links[_destination(path, target / path.relative_to(folder))] = real_path(path)
    return {place: source for place, source in links.items() if not place.is_relative_to(target)}


def _destination(link: Path, place: Path) -> Path:
    return Path(os.path.normpath(place.parent / link.readlink()))
