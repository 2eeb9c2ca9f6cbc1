"""`convoy pr merge` and `convoy pr close`: list the pull requests, ask, and act."""

import os
from collections.abc import Callable, Sequence
from functools import partial

import typer

from codeconvoy.orchestrator.actions.pull_requests.wishes import (
    await_report,
    cancel_upkeeps,
    current_records,
    request_report,
)
from codeconvoy.orchestrator.client.fix_request import workspace_of_pull
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.client.merge_command import FleetMergeWork, MergeCommand
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.ui.cli.common import Output, is_interactive, print_json, print_note
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, with_fleet
from codeconvoy.orchestrator.ui.cli.groups.commands import GroupCommands
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.upkeep.pull_requests.ending import (
    EndOutcome,
    ListedPull,
    NotEnded,
    PullEnd,
    PullEnding,
)
from codeconvoy.orchestrator.views.groups.group import TargetRow, view_group
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus, status_of
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.pull_request.record import PullRecord

_FINISHED = (TargetState.OPEN, TargetState.PUBLISHED)
_CLOSING = "its pull request is being closed"


def end_pulls(argument: str, wanted: PullRequestState, output: Output, *, is_confirmed: bool) -> None:
    """Merge or close the pull requests of a group, or that of one job."""
    with stored_fleet(writes=True), named_group(argument, output) as named:
        group, target = (named, "") if named else _group_of_job(argument, output)
        if group is None:
            _end_pull_of_job(argument, wanted, output, is_confirmed=is_confirmed)
            return
        command = EndingCommand(group, wanted, target)
        group.steer(command.list_pulls)
        if not is_confirmed:
            command.ask()
        if wanted is PullRequestState.CLOSED and target:
            group.steer(command.stop_target)
        elif wanted is PullRequestState.CLOSED:
            group.stop(_CLOSING, waits=True)
            group.steer(command.list_pulls)  # a job may have opened one in the meantime
        group.steer(command.end_listed)
        group.show_refreshed(follows=command.may_start_jobs)


def _group_of_job(argument: str, output: Output) -> tuple[GroupCommands | None, str]:
    spec = with_fleet(lambda fleet: find_job(fleet.jobs(), argument)).spec
    if spec is None or spec.group is None:
        return None, ""
    return GroupCommands(spec.owner, spec.group.name, output, [spec.ticket]), target_of(spec)


def _end_pull_of_job(job: str, wanted: PullRequestState, output: Output, *, is_confirmed: bool) -> None:
    """Merge or close the pull request of a job that is in no group. Exit with 1 if that fails."""

    async def look(fleet: Fleet) -> ListedPull:
        return await _ending(fleet, wanted).look(await _read_record(fleet, job))

    async def end(fleet: Fleet) -> EndOutcome:
        if wanted is PullRequestState.CLOSED:
            await cancel_upkeeps(fleet, [listed.record.workspace], _CLOSING)
        outcomes = list[EndOutcome]()
        await _end_all(
            fleet, wanted, [listed], lambda _, text: note(text), lambda _, one: outcomes.append(one)
        )
        [ended] = outcomes
        if isinstance(ended, NotEnded) and ended.error:
            raise ended.error
        return ended

    listed = with_fleet(look)
    note = partial(_note, f"#{listed.pull.number}")
    outcome = PullEnd(wanted.value) if listed.pull.state is wanted else NotEnded(listed.obstacle)
    if not listed.obstacle:
        note(_describe(listed))
        if not is_confirmed:
            _confirm(wanted, 1)
        outcome = with_fleet(end)
    note(f"not {wanted}: {outcome.reason}" if isinstance(outcome, NotEnded) else outcome)
    status = with_fleet(partial(_refresh, job=job))
    if output is Output.JSON:
        print_json(status)
    if isinstance(outcome, NotEnded):
        raise typer.Exit(1)


async def _read_record(fleet: Fleet, job: str) -> PullRecord:
    workspace = await workspace_of_pull(fleet, (await find_job(fleet.jobs(), job)).job_id)
    record = (await current_records(fleet, [workspace])).get(workspace)
    if record is None or not record.link.number:
        raise BadInput("JOB", "the fleet has no record of its pull request", f"Run: convoy pr fix {job}")
    return record


async def _refresh(fleet: Fleet, job: str) -> PullStatus:
    record = await _read_record(fleet, job)
    if await request_report(fleet, record):
        await await_report(fleet, record.workspace)
    return status_of(await _read_record(fleet, job))


def _ending(fleet: Fleet, wanted: PullRequestState) -> PullEnding:
    return PullEnding(FleetMergeWork(fleet, os.environ), wanted, fleet.now)


async def _end_all(
    fleet: Fleet,
    wanted: PullRequestState,
    pulls: Sequence[ListedPull],
    on_note: Callable[[ListedPull, str], None],
    on_end: Callable[[ListedPull, EndOutcome], None],
) -> None:
    if wanted is PullRequestState.MERGED:
        await MergeCommand(FleetMergeWork(fleet, os.environ), fleet.now, on_note, on_end).run(pulls)
        return
    ending = _ending(fleet, wanted)
    for listed in pulls:
        try:
            on_end(listed, await ending.close(listed))
        except (BadInput, Unavailable) as error:
            on_end(listed, NotEnded.of(error))


def _describe(listed: ListedPull) -> str:
    pull = listed.pull
    return "; ".join((f"{pull.url} at {pull.commit[:SHORT_ID]}, into {pull.base}", *listed.remarks))


def _note(name: str, text: str) -> None:
    print_note(f"{name}: {text}")


def _confirm(wanted: PullRequestState, count: int) -> None:
    if not is_interactive():
        raise BadInput("--yes", "there is no terminal to ask at, so nothing was changed", "Add --yes")
    action = "Merge" if wanted is PullRequestState.MERGED else "Cancel the open work, and close"
    typer.confirm(f"{action} {counted(count, 'pull request')}?", abort=True, err=True)


class EndingCommand:
    """One `convoy pr merge` or `convoy pr close` on a group: lists the pull requests, asks, and acts.

    If `target` is given, only that target's pull request is handled. A failure on one pull request does not
    stop the others.
    """

    def __init__(self, group: GroupCommands, wanted: PullRequestState, target: str) -> None:
        self._group = group
        self._wanted = wanted
        self._target = target
        self._is_merge = wanted is PullRequestState.MERGED
        self._seen_urls = set[str]()
        self._listed: list[tuple[TargetRow, ListedPull]] = []

    async def list_pulls(self, steering: GroupSteering) -> None:
        """Print each pull request that was not listed before, with any reason to leave it out."""
        ending = _ending(steering.fleet, self._wanted)
        group, pulls = await steering.read_with_pulls()
        rows = [row for row in view_group(group, pulls).targets if self._target in ("", row.target)]
        for row in rows:
            if self._target and not row.pull_request:
                raise BadInput("GROUP", f"{row.name} has no pull request", "Name another target")
            if not row.pull_request or row.pull_request in self._seen_urls or row.state is TargetState.MERGED:
                continue
            self._seen_urls.add(row.pull_request)
            if row.state is TargetState.DROPPED and not self._target:
                print_note(f"{row.name}: left out: its target is dropped")
            elif (record := pulls.get(row.pull_request)) is None:
                self._leave_out(row, f"the fleet has no record of it: convoy pr fix {row.pull_request}")
            else:
                try:
                    self._add(row, await ending.look(record))
                except (BadInput, Unavailable) as error:
                    self._leave_out(row, NotEnded.of(error).reason)

    @property
    def may_start_jobs(self) -> bool:
        """Whether this command has to start workers for targets that its merges have let begin.

        It does not for labelled issues, since `convoy tickets` provides the workers for those.
        """
        return self._is_merge and any(not listed.record.labelled_by for _, listed in self._listed)

    def ask(self) -> None:
        if self._listed or not self._is_merge:
            _confirm(self._wanted, len(self._listed))

    async def stop_target(self, steering: GroupSteering) -> None:
        await steering.cancel_target(self._target, _CLOSING)
        await cancel_upkeeps(
            steering.fleet, [listed.record.workspace for _, listed in self._listed], _CLOSING
        )

    async def end_listed(self, steering: GroupSteering) -> None:
        # A target may have been dropped, or have got a job, while the question was open.
        rows = {row.target: row for row in view_group(*await steering.read_with_pulls()).targets}
        allowed = []
        for row, listed in self._listed:
            if reason := self._objection_to(rows[row.target]):
                self._leave_out(row, reason)
            else:
                allowed.append(listed)
        await _end_all(steering.fleet, self._wanted, allowed, self._print_note, self._print_end)

    def _find_row(self, listed: ListedPull) -> TargetRow:
        return next(row for row, other in self._listed if other is listed)

    def _print_note(self, listed: ListedPull, text: str) -> None:
        _note(self._find_row(listed).name, text)

    def _print_end(self, listed: ListedPull, outcome: EndOutcome) -> None:
        if isinstance(outcome, NotEnded):
            self._leave_out(self._find_row(listed), outcome.reason)
        else:
            self._print_note(listed, outcome)

    def _add(self, row: TargetRow, listed: ListedPull) -> None:
        pull = listed.pull
        if pull.state is not PullRequestState.OPEN:
            print_note(f"{row.name}: {listed.obstacle}")
        elif reason := listed.obstacle or self._objection_to(row):
            self._leave_out(row, reason)
        else:
            _note(row.name, _describe(listed))
            self._listed.append((row, listed))

    def _objection_to(self, row: TargetRow) -> str:
        if self._is_merge:
            is_allowed = row.state in (*_FINISHED, TargetState.MERGED)
        else:
            is_allowed = row.state is not TargetState.DROPPED or bool(self._target)
        return "" if is_allowed else f"the state of its target is '{row.state}'"

    def _leave_out(self, row: TargetRow, reason: str) -> None:
        self._group.problems[row.target] = f"not {self._wanted}: {reason}"
        print_note(f"{row.name}: left out: {reason}")
