"""Builds the image from the installed codeconvoy, so that both are always the same version."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from importlib import import_module, metadata
from pathlib import Path
from tempfile import TemporaryDirectory

from codeconvoy.orchestrator.hosting.container.downloads import NETWORK_REMEDY, find_download_settings
from codeconvoy.orchestrator.hosting.container.engine import ContainerEngine
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.machine.run_program import run_program

NAME = "codeconvoy-local"
BUILD_SECONDS = 3_600
_PACKAGES = ("schemas", "workers", "orchestrator")
_AGENTS = {"claude": "@anthropic-ai/claude-code", "codex": "@openai/codex"}
_VERSION = re.compile(r"\d+\.\d+\.\d+(?:-[\w.]+)?")
_VERSION_SECONDS = 30.0
_SECRET_MOUNT = b"--mount=type=secret,id=mirrors "
_REQUIREMENT = re.compile(r"([\w.-]+)(\[[^\]]*\])?")


def build_context() -> dict[str, bytes]:
    """Return the files from which the image is built, except for the agents and certificates."""
    own = metadata.distribution("codeconvoy")
    files = {
        "Containerfile": Path(__file__).with_name("Containerfile").read_bytes(),
        "online.sh": Path(__file__).with_name("online.sh").read_bytes(),
        "release.txt": own.version.encode(),
        "requirements.txt": "\n".join(sorted(set(_requirements(own)))).encode(),
        f"source/codeconvoy-{own.version}.dist-info/METADATA": (own.read_text("METADATA") or "").encode(),
    }
    for package in _PACKAGES:
        folder = Path(import_module(f"codeconvoy.{package}").__path__[0])
        for path in sorted(folder.rglob("*")):
            if path.suffix != ".pyc" and path.is_file():
                files[f"source/codeconvoy/{package}/{path.relative_to(folder)}"] = path.read_bytes()
    return files


def _requirements(own: metadata.Distribution) -> Iterator[str]:
    """Yield the versions that are installed here, with those of the extras that the user has chosen."""
    for line in own.requires or ():
        if (match := _REQUIREMENT.match(line)) and match[1] != "codeconvoy":
            try:
                yield f"{match[0]}=={metadata.version(match[1])}"
            except metadata.PackageNotFoundError:
                if "extra ==" not in line:  # it is meant for Linux
                    yield line


def _version_of(program: str) -> str:
    """Return the version of the user's own agent. One that is older than a model may refuse it."""
    with suppress(OSError):  # it need not be installed outside the container
        result = run_program([program, "--version"], _VERSION_SECONDS).check()
        if match := _VERSION.search(result.printed):
            return match[0]
    return "latest"


def image_tag(files: Mapping[str, bytes], base: str) -> str:
    digest = sha256(base.encode())
    for path, content in files.items():
        digest.update(f"\0{path}\0{len(content)}\0".encode() + content)
    return f"{NAME}:{digest.hexdigest()[:12]}"


def provide_image(
    engine: ContainerEngine, own: Mapping[str, bytes], base: str, note: Callable[[str], None]
) -> str:
    """Return the tag of the container's image, and build the image first if podman or Docker lacks it.

    It is built on the image `base`, from the files `own` of `build_context`, with the coding agents in the
    versions that the user has.

    Raises:
        Unavailable: the build fails.
    """
    agents = "".join(f"{package}@{_version_of(program)}\n" for program, package in _AGENTS.items())
    files = {**own, "agents.txt": agents.encode()}
    tag = image_tag(files, base)
    if engine.call("image", "inspect", "--format", "{{.Id}}", tag).status == 0:
        return tag
    note(f"Building the image {tag} on {base}. The first build takes a few minutes.")
    try:
        _build(engine, files, base, tag)
    except (OSError, subprocess.SubprocessError) as error:
        remedy = f"See its output above. {NETWORK_REMEDY}. A base must be Debian 12 or Ubuntu 24.04, or later"
        raise Unavailable("Container", f"{engine.program} can't build the image", remedy) from error
    return tag


def _build(engine: ContainerEngine, own: Mapping[str, bytes], base: str, tag: str) -> None:
    """Build the image. Engines keep secrets and proxies out of it, so it holds none of the user's logins."""
    downloads = find_download_settings(os.environ)
    files = {**own, "certificates.pem": downloads.certificates.encode()}
    with TemporaryDirectory(prefix="convoy-image-") as folder:
        context = Path(folder, "context")
        options = ["-f", f"{context}/Containerfile", "--build-arg", f"BASE={base}", "-t", tag, "-t", NAME]
        options += (f"--build-arg={name}" for name in downloads.proxies)
        if downloads.mirrors:
            secret = Path(folder, "mirrors")
            secret.write_text(shlex.join(f"{name}={value}" for name, value in downloads.mirrors.items()))
            options.append(f"--secret=id=mirrors,src={secret}")
        else:  # Docker needs buildx for secrets, and Homebrew's comes without it
            files["Containerfile"] = files["Containerfile"].replace(_SECRET_MOUNT, b"")
        for name, content in files.items():
            (path := context / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        subprocess.run(
            [engine.program, "build", *options, context],
            env={**os.environ, **downloads.proxies},
            stdin=subprocess.DEVNULL,
            stdout=sys.stderr,  # stdout belongs to the command, which may print JSON
            timeout=BUILD_SECONDS,
            check=True,
        )
