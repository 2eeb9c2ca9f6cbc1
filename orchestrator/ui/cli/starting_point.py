"""Decides what a command starts from: the user's folder, convoy.toml and uncommitted changes."""

import os
from pathlib import Path

from codeconvoy.orchestrator.actions.project.job_of_goals import StartingPoint, find_start
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import has_live_view, print_note, stderr
from codeconvoy.workers.project_settings.defaults import JobDefaults, find_defaults


def starting_point(cache: Path, ref: str = "HEAD", *, include_uncommitted: bool) -> StartingPoint:
    return find_start(Path.cwd(), cache, ref, print_note, include_uncommitted=include_uncommitted)


def project_defaults() -> tuple[Path | None, JobDefaults]:
    here = Path.cwd()
    path, defaults = find_defaults(here, find_root(here))
    if path is not None and not (path.parent == here and has_live_view()):
        stderr().print(plain(f"Using {os.path.relpath(path)}"))
    return path, defaults
