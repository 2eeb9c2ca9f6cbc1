"""Has micromamba install a clone's tools on their volume. It runs in a container of its own.

That container has neither the user's keys nor the repository. The request arrives on stdin.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from codeconvoy.orchestrator.hosting.container.downloads import DownloadSettings
from codeconvoy.orchestrator.hosting.container.java_trust import write_trust_store
from codeconvoy.schemas.text.decoding import from_json
from codeconvoy.workers.ecosystems.tool_packages import ToolPackage, strip_version
from codeconvoy.workers.ecosystems.tool_settings import read_existing
from codeconvoy.workers.machine.run_program import run_program

TOOLS = "/opt/tools"
INSTALL_SECONDS = 3_600
_ADDED_TO_PATH = (f"{TOOLS}/env/bin", "/opt/node/bin")
_SYSTEM_CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"


class WantedTools(msgspec.Struct, frozen=True):
    """The conda-forge packages that the user and the project want on the tools volume, and the base image."""

    base: str
    of_user: tuple[str, ...]
    of_project: tuple[ToolPackage, ...]


class _Installed(msgspec.Struct, frozen=True):
    """The record of a complete installation."""

    wanted: WantedTools
    warnings: list[str]


def choose_versions(
    required: Sequence[str], packages: Sequence[ToolPackage], can_solve: Callable[[Sequence[str]], bool]
) -> tuple[list[str], list[str]]:
    """Choose versions of conda packages that can be installed together. Return their specs, and warnings.

    The user's `required` specs are kept as they are. Each of the project's `packages` gets its best version
    that `can_solve` with those before it. It gets a warning if that is only a substitute, or if it is left
    out.
    """
    replaced = set(map(strip_version, required))
    packages = [package for package in packages if package.name not in replaced]
    best = [*required, *(package.name + package.suitable[0] for package in packages)]
    if can_solve(best) or not can_solve(required):  # micromamba explains the latter when it installs
        return best, []
    specs = list(required)
    warnings = []
    for package in packages:
        lack = f"Warning: conda-forge has no {package.name}{package.suitable[-1]} for this container"
        for version in (*package.suitable, *package.substitutes):
            if can_solve([*specs, package.name + version]):
                specs.append(package.name + version)
                if version not in package.suitable:
                    warnings.append(f"{lack}, so it has the newest {specs[-1]} that fits.")
                break
        else:
            warnings.append(f"{lack}, so it is left out.")
    return specs, warnings


def install(wanted: WantedTools, downloads: DownloadSettings, volume: Path) -> list[str]:
    """Install the tools unless the volume has them, and return the warnings about their versions.

    Raises:
        OSError: micromamba has failed.
    """
    record = volume / "installed.json"
    with suppress(FileNotFoundError, msgspec.DecodeError):
        installed = from_json(record.read_bytes(), type=_Installed)
        if installed.wanted == wanted:
            return installed.warnings
    of_base = ":".join(folder for folder in os.get_exec_path() if folder not in _ADDED_TO_PATH)
    missing = [package for package in wanted.of_project if not shutil.which(package.program, path=of_base)]
    with TemporaryDirectory() as scratch:
        micromamba = _Micromamba(Path(scratch), downloads)
        specs, warnings = choose_versions(wanted.of_user, missing, micromamba.can_solve)
        if specs:
            sys.stderr.write(f"Installing from conda-forge: {shlex.join(specs)}\n")
            micromamba.download(specs)  # if this fails, the old tools stay
        record.unlink(missing_ok=True)
        shutil.rmtree(volume / "env", ignore_errors=True)
        if specs:
            micromamba.create(volume / "env", specs)
    record.write_bytes(msgspec.json.encode(_Installed(wanted, warnings)))
    return warnings


def _join_certificates(downloads: DownloadSettings) -> str:
    return "".join(read_existing(_SYSTEM_CERTIFICATES)) + downloads.certificates


class _Micromamba:
    """Runs micromamba with conda-forge as its only channel."""

    def __init__(self, scratch: Path, downloads: DownloadSettings) -> None:
        bundle = scratch / "certificates.pem"
        bundle.write_text(_join_certificates(downloads))
        self._unused_prefix = scratch / "env"
        self._environment = {
            **downloads.mirrors,
            **downloads.proxies,
            "PATH": os.environ["PATH"],
            "HOME": str(scratch),
            "MAMBA_ROOT_PREFIX": str(scratch / "root"),
            "MAMBA_SSL_VERIFY": str(bundle),
        }

    def can_solve(self, specs: Sequence[str]) -> bool:
        if not specs:
            return True
        try:
            self._run(self._unused_prefix, "--dry-run", *specs)
        except ChildProcessError:
            # This package always exists, so the call raises if the cause was the network.
            self._run(self._unused_prefix, "--dry-run", "ca-certificates")
            return False
        return True

    def download(self, specs: Sequence[str]) -> None:
        self._run(self._unused_prefix, "--download-only", *specs)

    def create(self, prefix: Path, specs: Sequence[str]) -> None:
        self._run(prefix, "--always-copy", *specs)

    def _run(self, prefix: Path, *arguments: str) -> None:
        argv = [
            "micromamba",
            "create",
            "--yes",
            "--no-rc",
            "-c",
            "conda-forge",
            "-p",
            str(prefix),
            *arguments,
        ]
        result = run_program(argv, INSTALL_SECONDS, environment=self._environment)
        if result.status:
            raise ChildProcessError(result.errors or result.printed)


def main() -> None:
    wanted, downloads = from_json(sys.stdin.buffer.read(), type=tuple[WantedTools, DownloadSettings])
    try:
        for warning in install(wanted, downloads, Path(TOOLS)):
            sys.stderr.write(f"{warning}\n")
        write_trust_store(Path(TOOLS, "env"), _join_certificates(downloads) if downloads.certificates else "")
    except (OSError, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
