"""Runs an installer three times: without a guard, alone with it, and in an agent's sandbox with it."""

import json
import os
import shutil
import subprocess
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.support.servers.registry import WHEEL, serve_registry
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.preparing import Project, plant


@dataclass(frozen=True)
class Installer:
    """A project whose `command` succeeds if nothing restricts it. URL stands for the registry."""

    command: str
    files: dict[str, str]
    variables: dict[str, str] = field(default_factory=dict)


def publish_an_hour_ago(registry) -> None:
    """Give the package `dep` a date in the indexes of npm, Python and Cargo."""
    pages = registry.pages
    time = f"{datetime.now(UTC) - timedelta(hours=1):%Y-%m-%dT%H:%M:%SZ}"
    file = {"filename": WHEEL, "url": f"../../packages/{WHEEL}", "hashes": {}, "upload-time": time}
    dated = {
        "/repo/dep": json.loads(pages["/repo/dep"]) | {"time": {"1.0.0": time, "modified": time}},
        "/repo/index/3/d/dep": json.loads(pages["/repo/index/3/d/dep"]) | {"pubtime": time},
        "/repo/simple/dep/": {"meta": {"api-version": "1.1"}, "name": "dep", "files": [file]},
    }
    pages |= {path: json.dumps(page).encode() for path, page in dated.items()}


def compare(root: Path, installer: Installer, home: dict[str, str], variables: dict[str, str]) -> list[str]:
    """Return the outputs of the three runs. Each ends with `installed` or `refused`."""
    script = f"({installer.command}) 2>&1 && echo installed || echo refused"
    with serve_registry(host="127.0.0.1") as registry:
        publish_an_hour_ago(registry)

        def filled(texts, place=root):
            return {
                name: text.replace("URL", f"{registry.url}/repo").replace("HOME", str(place))
                for name, text in texts.items()
            }

        rustup = os.environ.get("RUSTUP_HOME") or os.path.expanduser("~/.rustup")
        usual = {"RUSTUP_HOME": rustup, **filled(installer.variables)}

        def alone(name, home, variables):
            place = root / name
            plant(place / "shop", filled(installer.files))
            plant(place / "home", {".keep": "", **filled(home, place / "home")})
            own = {
                "PATH": os.environ["PATH"],
                "HOME": str(place / "home"),
                **filled(variables, place / "home"),
            }
            run = subprocess.run(
                [shutil.which("sh"), "-c", script],
                cwd=place / "shop",
                env=usual | own,
                capture_output=True,
                text=True,
                timeout=WAIT_SECONDS,
                check=True,
            )
            return run.stdout.strip()

        (root / "worker").mkdir()
        project = Project(
            root / "worker", {name: text.encode() for name, text in filled(installer.files).items()}
        )
        plant(project.home, filled(home, project.home))
        project.use(**usual | filled(variables, project.home))
        assert project.preparations.policy.toolchains.problems == ()
        return [alone("free", {}, {}), alone("guarded", home, variables), project.as_agent(script).output]
