"""Finds the tools that a clone needs, and has them installed on a volume that its container only reads."""

import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.actions.project.services import detect_services, find_service_image
from codeconvoy.orchestrator.hosting.container import installer
from codeconvoy.orchestrator.hosting.container.downloads import NETWORK_REMEDY, find_download_settings
from codeconvoy.orchestrator.hosting.container.engine import ContainerEngine
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text.file_limits import read_limited
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.ecosystems.tool_packages import ToolPackage, detect_packages, pin_package
from codeconvoy.workers.project_settings.defaults import FILE_NAME, parse_defaults
from codeconvoy.workers.sandbox.services.ready_made import preset_of


def find_project_packages(top: Path, paths: Iterable[str]) -> tuple[ToolPackage, ...]:
    """Return the packages for the tools and services that these files of a working tree name."""

    def read(path: str) -> bytes:
        real = Path(os.path.realpath(top / path))
        with suppress(OSError, ValueError):
            if real.is_relative_to(top) and real.is_file():
                return read_limited(real)
        return b""

    files = ProjectFiles({*paths, FILE_NAME}, read)  # git may ignore the settings
    return (*detect_packages(files), *_find_servers(files))


def _find_servers(files: ProjectFiles) -> Iterator[ToolPackage]:
    """Yield the servers of the ready-made services. The image has Valkey, and conda-forge lacks MariaDB."""
    presets = set(detect_services(files)[0])
    for folder in ("", *files.folders_with(FILE_NAME)):
        path = Path(folder, FILE_NAME)
        with suppress(BadInput):  # the command in the container reports it
            services = parse_defaults(path, files.read(str(path))).services
            presets |= {preset_of(name, service) for name, service in services.items()}
    if "postgres" in presets:
        image, _, tag = find_service_image(files, "postgres").partition(":")
        yield pin_package("postgresql", "postgres", tag.rpartition("pg")[2].partition(".")[0])
        yield from (ToolPackage(name, "postgres") for name in ("pgvector", "postgis") if name == image)


def provide_tools(engine: ContainerEngine, image: str, mount: str, wanted: installer.WantedTools) -> None:
    """Run micromamba in a container, to install the `wanted` tools on the volume that `mount` names.

    Raise `Unavailable` if that fails.
    """
    argv = [
        *(engine.program, "run", "--rm", "--interactive", f"--volume={mount}"),
        *engine.user_options(os.getuid(), os.getgid()),
        *(image, "/opt/codeconvoy/bin/python", "-m", installer.__name__),
    ]
    request = msgspec.json.encode((wanted, find_download_settings(os.environ)))
    try:
        subprocess.run(argv, input=request, stdout=sys.stderr, timeout=installer.INSTALL_SECONDS, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        own = ", and check CONVOY_CONTAINER_PACKAGES" if wanted.of_user else ""
        remedy = f"See the output above{own}. {NETWORK_REMEDY}"
        raise Unavailable("Container", "the project's tools can't be installed", remedy) from error
