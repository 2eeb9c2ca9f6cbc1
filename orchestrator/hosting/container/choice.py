"""Remembers the base image and the extra packages that the user has chosen for a clone's container.

They run beside the user's keys, so the file is in the user's home, where no container can write.
"""

import os
import re
from hashlib import sha256
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.fleet.settings import DEFAULT_CONTAINER_BASE, Settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.decoding import from_json
from codeconvoy.workers.ecosystems.tool_packages import strip_version


class ContainerChoice(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last value of CONVOY_CONTAINER_BASE, and all that CONVOY_CONTAINER_PACKAGES has added."""

    base: str = DEFAULT_CONTAINER_BASE
    packages: tuple[str, ...] = ()

    def overridden(self, settings: Settings) -> ContainerChoice:
        base = settings.container_base if "container_base" in settings.model_fields_set else self.base
        kept = () if "none" in settings.container_packages else self.packages
        specs = {
            strip_version(spec): spec for spec in (*kept, *settings.container_packages) if spec != "none"
        }
        return ContainerChoice(base, tuple(specs.values()))


def name_container(top: Path) -> str:
    slug = re.sub(r"[^a-z0-9]+", "-", top.name.lower())[:30].strip("-")
    return f"convoy-{slug}-{sha256(bytes(top)).hexdigest()[:8]}"


def find_choice_file(name: str, top: Path) -> Path | None:
    """Return the file in the user's home that stores the base image and packages of the container `name`.

    Return None if that file is inside the working tree `top`, as in a repository of dotfiles, since the
    container could then change it.
    """
    path = Path(os.path.realpath(Path.home() / ".local/state/codeconvoy" / f"{name}.json"))
    return None if path.is_relative_to(top) or Path.home().resolve().is_relative_to(top) else path


def read_choice(path: Path | None) -> ContainerChoice:
    if path is None or not os.path.exists(path):
        return ContainerChoice()
    try:
        return from_json(path.read_bytes(), type=ContainerChoice)
    except (OSError, msgspec.DecodeError) as error:
        raise BadInput(str(path), str(error), "Delete it, and choose the base and packages again") from error


def save_choice(path: Path | None, choice: ContainerChoice) -> None:
    """Save the base image and packages of a clone's container to `path`.

    The file is written even with the defaults, since it also records that the container was set up.
    """
    if path is None:
        return
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        partial = path.with_suffix(".partial")
        partial.write_bytes(msgspec.json.encode(choice))
        partial.replace(path)
    except OSError as error:
        raise BadInput(str(path), str(error), "Make its folder writable") from error
