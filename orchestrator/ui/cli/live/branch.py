"""Keeps the goals of the live view up to date, and decides when the view ends."""

import asyncio
from collections.abc import Coroutine
from functools import partial
from pathlib import Path

from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.ui.cli.live.view import LiveView
from codeconvoy.orchestrator.ui.cli.notifications import Notifier
from codeconvoy.orchestrator.views.pull_requests.pull_status import asks_for_ci
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.summary import summarize_result
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.life_cycle.preflight import needs_confirmation
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.waiting.backoff import sleep_unless

BUSY_SECONDS = 1.0
IDLE_SECONDS = 3.0
"""The time between readings while no job advances. Only commits and other terminals change something then."""
_REST_FACTOR = 2
"""After a reading, the view rests this many times as long, so that a huge job does not take a whole core."""
_MAX_REST_SECONDS = 10.0


async def follow_branch(view: LiveView, notifier: Notifier) -> None:
    """Read the goals of all jobs of the branch into the live view, again and again.

    Return when all jobs have ended. If the user has pressed a key, go on instead, unless the command still
    has a question to ask or CI to wait for.
    """
    control = terminal_control()
    clock = asyncio.get_running_loop().time
    fleet = view.fleet
    assert fleet is not None, "a branch is shown only with it"
    read = partial(read_inbox_of, fleet, directory=Path.cwd())
    version = None
    while True:
        view.is_stale.clear()
        # A change is read twice, since the projection of its workspace may follow a moment later.
        earlier, version = version, view.version
        began = clock()
        watched = view.job.job if view.job else None
        job = watched or (view.inbox and view.inbox.job)
        try:
            if job and (inbox := await control.read_through_outage(partial(read, job))):
                view.trouble = ""
                view.show_branch(inbox, await asyncio.to_thread(summarize_result, inbox, fleet.now()))
                for member in inbox.views:
                    notifier.update(member.job)
        except ConvoyError as error:  # the agents go on, and the next reading may succeed
            view.trouble = f"The goals can't be read now: {error}"
        is_busy = bool(view.inbox and view.inbox.open_views)
        if job and job.ended and not is_busy and not (view.is_used and _may_stay(watched)):
            return
        await asyncio.sleep(min(_REST_FACTOR * (clock() - began), _MAX_REST_SECONDS))
        await _wait_for_news(view, earlier)


async def _wait_for_news(view: LiveView, read_version: object) -> None:
    """Wait until the branch is worth another reading. Its watched job is polled anyway, at far less cost."""
    watched = view.job.job.job_id if view.job else ""
    has_others = view.inbox and any(one.job.job_id != watched for one in view.inbox.open_views)
    for _ in range(round(IDLE_SECONDS / BUSY_SECONDS)):
        await sleep_unless(view.is_stale, BUSY_SECONDS)
        if view.is_stale.is_set() or has_others or view.version != read_version:
            return


def _may_stay(watched: JobState | None) -> bool:
    """Return whether the command has nothing left to do: no question to ask, and no CI to wait for."""
    return watched is None or not (needs_confirmation(watched) or asks_for_ci(watched))


async def until_left(view: LiveView, *work: Coroutine[None, None, object]) -> None:
    """Run the coroutines that feed a view, until all have ended, one fails, or the user quits."""
    tasks = [asyncio.create_task(coroutine) for coroutine in work]
    feeding = asyncio.gather(*tasks)
    leaving = asyncio.create_task(view.is_left.wait())
    try:
        await asyncio.wait((feeding, leaving), return_when=asyncio.FIRST_COMPLETED)
        if feeding.done():
            feeding.result()
    finally:
        for task in (*tasks, leaving):
            task.cancel()
        await asyncio.gather(feeding, return_exceptions=True)
