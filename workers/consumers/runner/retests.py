"""Runs the local check on the trial merge of a pull request. The base alone is the control run."""

import asyncio
import time
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.pull_records import PullStage, Retest, RetestOutcome
from codeconvoy.schemas.pull_request.record import REASON_CHARS
from codeconvoy.schemas.pull_request.retest import allows_merge
from codeconvoy.schemas.results import Checked, Effect
from codeconvoy.schemas.tasks import RetestWork, Task
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.cores import WAIT_SHARE
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.spread import OtherRunners, Spread
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.consumers.runner.pieces.sending import PieceSender
from codeconvoy.workers.consumers.runner.trial_merges import MergedHeads, read_trial_merge
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.project_settings.choice import directory_check
from codeconvoy.workers.project_settings.files import file_in
from codeconvoy.workers.result.last_check import Control, run_last_check
from codeconvoy.workers.result.merge_checks import select_merge_checks
from codeconvoy.workers.result.passes import conditions_of
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_base
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.redact_results import clean_text
from codeconvoy.workers.tasks.run_while import run_while

_FAILURES = {
    Effect.WORSE: RetestOutcome.FAILED,
    Effect.NO_WORSE: RetestOutcome.NO_WORSE,
    Effect.HIDDEN: RetestOutcome.RED_BASE,
    Effect.NONE: RetestOutcome.NOT_RUN,  # no time was left for a control run
}


@dataclass(frozen=True, slots=True)
class Retests:
    """Runs the check on a pull request merged with the tip of its base (`RetestWork`), and reports it.

    It changes neither the workspace nor any branch.
    """

    jobs: Jobs
    workspaces: Workspaces
    files: FileReader
    preparations: Preparations
    writer: ProposalWriter
    redact: Redact
    sender: PieceSender | None = None
    _began: list[float] = field(default_factory=list)
    """The start of each running retest. The thread that serves the metrics reads the list."""

    def measure_age(self) -> float:
        """Return the seconds since the oldest running retest has begun; 0 if none runs."""
        now = time.monotonic()
        return now - min(tuple(self._began), default=now)

    async def run(self, task: Task, work: RetestWork) -> None:
        """Run one retest and report its verdict. Stop without one if a newer head or base replaces it."""
        is_awaited = partial(self._is_awaited, task.workspace, work.retest)
        if not await is_awaited():
            return
        self._began.append(began := time.monotonic())
        try:
            ended = await run_while(is_awaited, self._judge(task, work), task.time_limit)
        except (AgentError, BadInput) as error:
            ended = replace(work.retest, outcome=RetestOutcome.NOT_RUN, cause=error.reason)
        finally:
            self._began.remove(began)
        if ended is not None:
            cause = " ".join(clean_text(ended.cause, self.redact).split())[:REASON_CHARS]
            await self.writer.report_retest(task, replace(ended, cause=cause))

    async def _is_awaited(self, workspace: str, asked: Retest) -> bool:
        record = (await self.jobs.pull_requests([workspace])).get(workspace)
        if record is None or record.retest is None or record.retest.number < asked.number:
            return True  # the projection lags
        return record.retest.awaits(asked) and record.report.stage is not PullStage.MERGED

    async def _judge(self, task: Task, work: RetestWork) -> Retest:
        retest = work.retest
        merge = MergedHeads(retest.head, retest.base, tuple(retest.heads))
        if (merged := await read_trial_merge(self.workspaces, self.files, task.workspace, merge)) is None:
            return replace(retest, outcome=RetestOutcome.CONFLICT)
        merges = {merged.repositories.source.commit: merge}
        runners = self.sender.for_workspace(task.workspace, merges) if self.sender else None
        clock = asyncio.get_running_loop().time
        ends = clock() + task.time_limit * 2 / 3
        checked = await self._compare(task, work, merged, runners, ends - clock())
        ended = replace(retest, outcome=RetestOutcome.PASSED)
        if not checked.passed:
            ended = replace(retest, outcome=_FAILURES[checked.effect], cause=checked.reason)
        if not allows_merge(ended):
            return ended
        for check in await asyncio.to_thread(_list_written_checks, work, merged):
            trust = Trust(has_internet=task.internet, is_command_new=True)
            run = partial(run_check, self._make_commands(task, trust, runners, check), merged)
            checked = await run_last_check(run, 0, ends - clock(), None)
            if not checked.passed:
                outcome = RetestOutcome.FAILED if checked.executed else RetestOutcome.NOT_RUN
                why = checked.reason or f"exit status {checked.exit_code}"
                cause = f"the new check in {file_in(check.directory)}: {why}"
                return replace(retest, outcome=outcome, cause=cause)
        return ended

    def _make_commands(
        self,
        task: Task,
        trust: Trust,
        runners: OtherRunners | None,
        own: DirectoryCheck,
        *others: DirectoryCheck,
    ) -> SnapshotCommands:
        return SnapshotCommands(
            self.preparations,
            CheckSetup(check=own.check, other_checks=others, quiet_seconds=task.quiet_seconds, **own.setup),
            CommandLog(),
            max_core_wait=task.deadline_seconds / WAIT_SHARE,
            is_fresh=task.fresh_check,
            trust=trust,
            spread=Spread(runners=runners),
        )

    async def _compare(
        self, task: Task, work: RetestWork, merged: SnapshotTree, runners: OtherRunners | None, seconds: float
    ) -> Checked:
        trust = Trust(has_internet=task.internet, users_commit=work.retest.base)
        commands = self._make_commands(task, trust, runners, *work.checks)

        async def read_control() -> Control:
            alone = await asyncio.to_thread(lambda: read_base(merged.repositories.at(work.retest.base)))
            deleted = [path for path in alone.files if path not in merged.files]
            return Control(partial(run_check, commands, alone), deleted, has_passed=True)

        return await run_last_check(partial(run_check, commands, merged), 0, seconds, read_control)


def _list_written_checks(work: RetestWork, merged: SnapshotTree) -> list[DirectoryCheck]:
    """Return the checks that the merge writes into a convoy.toml, apart from those that have run."""
    source = merged.repositories.source
    compared = [conditions_of(check.check, check) for check in work.checks]
    written = select_merge_checks(source.repo, work.retest.base, source.commit).checks
    return [directory_check(one.spec.check, one.spec) for one in written if one.conditions not in compared]
