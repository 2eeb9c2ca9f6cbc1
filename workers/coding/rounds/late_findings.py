"""Gives a round the findings of a preflight that has ended after the round began."""

import asyncio
import math
import time
from functools import partial

from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.coding.rounds.briefing import read_jobs, wait_for_verdict, with_findings
from codeconvoy.workers.coding.rounds.round_state import RoundState

_PATHS_SHOWN = 3


async def take_findings(state: RoundState, *, waits: bool, is_for_gate: bool = False) -> None:
    """Update a round's briefing with the result of the job's preflight, and ignore the files that it creates.

    With `waits`, first wait until the preflight lets changes land. Otherwise use any result that exists, even
    one that ends the job. Call this only while the agent's program is not running.
    """
    run = state.run
    if (source := run.findings_source) is None:
        return
    may_go_on = is_for_gate and run.has_earlier_pass and not run.task.terms.hold
    if may_go_on and not await wait_for_verdict(source, run.task, 0) and (await run.checkout.collect()).edits:
        return  # the gate waits for the verdict, but only before they land
    show = partial(run.reporter.show_check, ("trial run",), int(time.time() * 1000))
    cleared = await wait_for_verdict(source, run.task, math.inf, show) if waits else None
    jobs = [cleared] if cleared else await read_jobs(source, run.activities, run.task)
    if not any(map(preflight_of, jobs)):
        return
    run.findings_source = None
    known = run.briefing.check_writes.created
    run.briefing = with_findings(run.briefing, run.task, jobs)
    state.check.job.learn(run.briefing.durations, run.briefing.scratch_seconds)
    if created := set(run.briefing.check_writes.created).difference(known):
        await asyncio.to_thread(run.checkout.ignore, created)
        state.unseen.newly_ignored = created
        # The agent may have added such a file to git on purpose, or along with everything else.
        if added := [
            repr(edit.path) for edit in (await run.checkout.collect()).edits if edit.path in created
        ]:
            run.warn(
                f"the check creates {first_names(added, _PATHS_SHOWN)}, which the agent has added to git"
            )
