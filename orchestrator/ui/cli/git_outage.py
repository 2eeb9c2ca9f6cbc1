"""Lets a command wait for the git host of a new job, as the fleet would after its submission."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.schemas.errors import Unreachable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.git.source import Remote, locate, mirror_of

RETRY_SECONDS = 5.0

T = TypeVar("T")


def through_git_outage(
    read: Callable[[], T], spec: JobSpec, cache: Path, on_note: Callable[[str], None]
) -> T:
    """Call `read` until the job's repository can be reached.

    Raises:
        Unreachable: the outage lasts too long, or this job does not wait.
    """
    began = time.monotonic()
    is_noted = False
    while True:
        try:
            return read()
        except Unreachable as outage:
            if not _may_wait(spec, cache) or time.monotonic() - began >= outage.patience:
                raise
            if not is_noted:
                on_note(f"Waiting up to {duration(outage.patience)} for the git host: {outage.reason}")
                is_noted = True
        time.sleep(RETRY_SECONDS)


def _may_wait(spec: JobSpec, cache: Path) -> bool:
    if spec.retry.job or spec.retry.follow_up or spec.retry.is_update:
        return False  # it was planned without the branch's present commits and settings
    location = locate(spec.repository)
    # An address that this machine has never read may be mistyped.
    return isinstance(location, Remote) and mirror_of(location.url, cache).exists()
