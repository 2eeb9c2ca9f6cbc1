"""Gives a round the findings of a preflight that has ended after the round began."""

import asyncio
import math
import time
from functools import partial
from posixpath import basename

from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.workers.coding.rounds.briefing import read_jobs, wait_for_verdict, with_findings
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.snapshots.update import FileChange


async def take_findings(state: RoundState, *, waits: bool) -> None:
    """Use the verdict, even one that ends the job. Call it while no program runs."""
    run = state.run
    if (source := run.findings_source) is None:
        return
    show = partial(run.reporter.show_check, ("trial run",), int(time.time() * 1000))
    cleared = await wait_for_verdict(source, run.task, math.inf, show) if waits else None
    jobs = [cleared] if cleared else await read_jobs(source, run.activities, run.task)
    if not any(map(preflight_of, jobs)):
        return
    run.findings_source = None
    known = run.briefing.check_writes.created
    run.briefing = with_findings(run.briefing, run.task, jobs)
    state.check.job.learn(run.briefing.durations, run.briefing.scratch_seconds)
    # The agent could not know that it has to force these files into git, so its task decides.
    request = "\n".join((run.task.goal, *(message.text for message in run.task.messages)))
    created = run.briefing.check_writes.created
    if unasked := {path for path in created if path not in known and basename(path) not in request}:
        await asyncio.to_thread(run.checkout.ignore, unasked)
        added = (edit for edit in (await run.checkout.collect()).edits if edit.path in unasked)
        run.checkout.write_edits(
            [FileChange(new.path, new.after, None, None) for new in added if not new.before]
        )
