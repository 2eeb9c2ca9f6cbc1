"""Runs `convoy status`, `retry`, `cancel` and others for a whole group, and prints the group's table."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cache
from itertools import count

import msgspec
import typer

from codeconvoy.orchestrator.actions.pull_requests.wishes import cancel_upkeeps
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.terminal.group_table import group_lines, result_cell, target_lines
from codeconvoy.orchestrator.views.groups.applied_targets import read_applied_targets
from codeconvoy.orchestrator.views.groups.group import GroupView, awaits_ci, view_group, with_delays
from codeconvoy.orchestrator.views.groups.row_names import choose_target
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.group.life import Limit, TargetStep, plan_group
from codeconvoy.schemas.group.record import JobGroup, target_of
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.advice import AdvisedCommand, qualify_group

POLL_SECONDS = 0.5
POLLS_PER_EXPLANATION = 20
POLLS_PER_REPORT = 120
"""The wait for the next report on a pull request. After it, the others count as unknown."""


class GroupCommands:
    def __init__(self, owner: str, name: str, output: Output, tickets: Collection[str] = ()) -> None:
        self.problems: dict[str, str] = {}
        """The targets for which this command has failed, with the reasons."""
        self._owner = owner
        self._name = name
        self._tickets = tickets
        self._output = output
        self._control = terminal_control()

    def status(self) -> None:
        self._print(self.steer(self._explained_view))

    def show_row(self, name: str) -> None:
        """Print the row of one target, for `convoy status GROUP:ROW`.

        This also finds a finished ticket that the group's table no longer lists.
        """
        self._tickets = [name.rpartition("#")[2]]
        view = self.steer(self._explained_view)
        target = choose_target({row.target: row.name for row in view.targets}, self._name, name)
        view = msgspec.structs.replace(view, targets=[row for row in view.targets if row.target == target])
        if self._output is Output.JSON:
            self._print(view)
        else:
            stdout().print("\n".join(target_lines(view, now_ms())), soft_wrap=True)

    def observe(self, *, has_workers: bool) -> None:
        """Follow a group for `convoy watch`, without starting workers, and print its table.

        Raise `Unavailable` if the group has work to do, but no fleet is working on it.
        """
        view = self.steer(self._follow_with_pulls if has_workers else self._view)
        if view.is_working:
            reason = f"none is working on group {self._name}"
            raise Unavailable("fleet", reason, f"Continue it: {self._advise('retry')}")
        self._judge(view)

    def tell(self, text: str, budget: float | None) -> None:
        if budget is not None:
            raise BadInput("--budget", "a rule starts no job", "Leave it out")
        with stored_fleet(writes=True):
            self.steer(lambda group: group.add_rule(text))
            print_note(f"All unfinished targets of group {self._name} get the rule")
            if not (view := self.steer(self._view)).is_working:
                self._end(view)
                return
            with self._attend() as kind:
                self.detach(kind)

    def approve(self) -> None:
        with stored_fleet(writes=True), self._attend() as kind:
            self.steer(GroupSteering.approve)
            self.watch(kind)

    def cancel(self, reason: str, *, waits: bool) -> None:
        self._end(self.stop(reason, waits=waits))

    def show_refreshed(self, *, follows: bool) -> None:
        """Have the git worker read the group's pull requests from the forge, and print the table.

        Merged pull requests may let further targets start. With `follows`, workers are started for those
        jobs, and the table is printed once they have ended.
        """
        self.steer(GroupSteering.request_reports)
        self.steer(self._await_reports)
        view = self.steer(self._view)
        if follows and view.is_working:
            with self._attend() as kind:
                view = self._await_rest(kind)
        self._end(view)

    def stop(self, reason: str, *, waits: bool) -> GroupView:
        async def end_work(group: GroupSteering) -> None:
            await group.cancel(reason)
            workspaces = {pull.workspace for pull in (await group.read()).pulls}
            if await cancel_upkeeps(group.fleet, workspaces, reason) and waits:
                await self._follow(group)
                await self._await_reports(group)

        with stored_fleet(writes=True):
            self.steer(end_work)
            action = self._follow if waits else self._view
            return self.steer(action)

    def retry(self, budget: float | None, rules: Sequence[str]) -> None:
        self._continue(TargetRequest.RETRY, budget, rules)

    def finish_target(self, job: JobSpec) -> None:
        """After the retry `job` of one target, wait for any further jobs that its group starts for it.

        The group starts one if, for example, it has a rule that the target has not got yet. Exit with 1 if
        the target then does not succeed.
        """
        name = target_of(job)

        async def follow(steering: GroupSteering) -> TargetStep:
            while True:
                group, pulls = await self._control.read_through_outage(steering.read_with_pulls)
                step = plan_group(group, pulls)[name]
                pull = group.targets[name].pull
                is_ci_due = pull is not None and pull.url in pulls and awaits_ci(pulls[pull.url], now_ms())
                if not (step.is_busy or step.limit is Limit.TARGETS or is_ci_due):
                    return step
                await asyncio.sleep(POLL_SECONDS)

        group, pulls = self.steer(GroupSteering.read_with_pulls)
        if not (plan_group(group, pulls)[name].action or group.targets[name].latest.cause):
            return
        print_note(f"Waiting until the target has its group's goal and rules. See: {self._advise('status')}")
        with self._attend():
            step = self.steer(follow)
        print_note(f"The target's state is '{step.state}'. {step.reason}".rstrip())
        if not step.is_success:
            raise typer.Exit(1)

    def update(self, budget: float | None) -> None:
        self._continue(TargetRequest.UPDATE, budget)

    def fix(self, fix_all: Callable[[Sequence[str]], Mapping[str, ConvoyError | None]]) -> None:
        """Run `convoy pr fix` on the group's pull requests that may be open, and print the table.

        `fix_all` gets their workspaces, and returns those that have feedback left, each with its error.
        """
        specs = self.steer(GroupSteering.specs_with_pull)
        targets = {spec.workspace: target_of(spec) for spec in specs}
        for workspace, error in fix_all(list(targets)).items():
            self.problems[targets[workspace]] = str(error or "feedback is left")
        self.steer(self._await_reports)
        self._end(self.steer(self._view))

    def _attend(self) -> AbstractContextManager[FleetKind]:
        return self._control.attend_group(self.steer(GroupSteering.open_specs))

    def _refresh(self) -> None:
        """Have the fleet look at the unmerged pull requests, and wait for that."""
        if self.steer(GroupSteering.request_reports):
            self.steer(self._await_reports)

    def _continue(self, request: TargetRequest, budget: float | None, rules: Sequence[str] = ()) -> None:
        async def ask(group: GroupSteering) -> None:
            for text in rules:
                await group.add_rule(text)
            if budget is not None:
                await group.change(usd=budget)
            await group.request(request)

        if budget == 0:
            raise BadInput("--budget", "a group's budget can't be removed", "Give its new total")
        with stored_fleet(writes=True), self._attend() as kind:
            self._refresh()
            self.steer(ask)
            self.watch(kind)

    def steer[T](self, work: Callable[[GroupSteering], Awaitable[T]]) -> T:
        async def run(fleet: Fleet) -> T:
            group = GroupSteering(fleet, self._owner, self._name, self._tickets)
            result = await work(group)
            self.problems |= group.problems
            return result

        return with_fleet(run)

    def detach(self, kind: FleetKind) -> None:
        if kind is not FleetKind.STANDING:
            for job_id in self.steer(GroupSteering.unfinished_jobs):
                self._control.keep_fleet(job_id)
        self._end(self.steer(self._view))

    def watch(self, kind: FleetKind) -> None:
        """Follow the group until no target can go on by itself, and print its table.

        Exit with 1 unless all targets have succeeded, or the pilot has and waits for approval.
        """
        self._judge(self._await_rest(kind))

    def _judge(self, view: GroupView) -> None:
        self._end(view)
        if not (view.is_finished or view.awaits_approval):
            raise typer.Exit(1)

    def _await_rest(self, kind: FleetKind) -> GroupView:
        try:
            return self.steer(self._follow_with_pulls)
        except KeyboardInterrupt:
            if kind is FleetKind.STANDING:
                print_note(f"The group is still running. Cancel it: {self._advise('cancel')}")
            else:
                print_note(f"The group pauses when its fleet stops. Continue it: {self._advise('retry')}")
            raise

    async def _view(self, steering: GroupSteering) -> GroupView:
        group, pulls = await self._control.read_through_outage(steering.read_with_pulls)
        return await self._table(steering.fleet, group, pulls)

    async def _table(self, fleet: Fleet, group: JobGroup, pulls: Mapping[str, PullRecord]) -> GroupView:
        applied = await self._control.read_through_outage(lambda: read_applied_targets(fleet, group, pulls))
        return view_group(group, pulls, self.problems, applied)

    async def _await_reports(self, steering: GroupSteering) -> None:
        """Wait until the git worker has looked at each pull request, or makes no more progress."""
        fewest = None
        polls = 0
        while polls < POLLS_PER_REPORT:
            _, pulls = await self._control.read_through_outage(steering.read_with_pulls)
            left = len([pull for pull in pulls.values() if not pull.report.at])
            if not left:
                return
            if fewest is None or left < fewest:
                fewest = left
                polls = 0
            polls += 1
            if polls == POLLS_PER_EXPLANATION:
                print_note(f"Waiting for the git worker to look at {counted(left, 'pull request')}")
            await asyncio.sleep(POLL_SECONDS)

    async def _follow_with_pulls(self, steering: GroupSteering) -> GroupView:
        """Follow the jobs and CI, and return a table that has a report on each pull request."""
        group, pulls = await self._control.read_through_outage(steering.read_with_pulls)
        if any(step.limit is Limit.PULL_REQUESTS for step in plan_group(group, pulls).values()):
            await steering.request_reports()  # some may have been merged while the fleet was stopped
        while True:
            await self._follow(steering, waits_for_ci=True)
            await self._await_reports(steering)
            view, is_busy = await self._progress(steering, waits_for_ci=True)
            if not is_busy:
                return view

    async def _progress(self, steering: GroupSteering, *, waits_for_ci: bool) -> tuple[GroupView, bool]:
        """Return the table, and whether there is more to wait for."""
        group, pulls = await self._control.read_through_outage(steering.read_with_pulls)
        view = view_group(group, pulls, self.problems)
        is_ci_due = waits_for_ci and any(awaits_ci(pull, now_ms()) for pull in pulls.values())
        if view.is_working or is_ci_due:  # asking git about each target is too slow for a poll
            return view, True
        return await self._table(steering.fleet, group, pulls), False

    async def _explained_view(self, steering: GroupSteering) -> GroupView:
        return await self._with_delays(steering, await self._view(steering))

    async def _with_delays(self, steering: GroupSteering, view: GroupView) -> GroupView:
        return await self._control.read_through_outage(lambda: with_delays(steering.fleet, view))

    async def _follow(self, steering: GroupSteering, *, waits_for_ci: bool = False) -> GroupView:
        shown: dict[str, tuple[str, str]] = {}
        note_once = cache(print_note)
        polls = count(1)
        while True:
            view, is_busy = await self._progress(steering, waits_for_ci=waits_for_ci)
            if not is_busy:
                return view
            if self._output is Output.TEXT:
                self._print_changes(view, shown)
            if next(polls) % POLLS_PER_EXPLANATION == 0:
                explained = await self._with_delays(steering, view)
                for plain, row in zip(view.targets, explained.targets, strict=True):
                    if row.reason != plain.reason:
                        note_once(f"{row.name}: {row.reason}")
            await asyncio.sleep(POLL_SECONDS)

    def _print_changes(self, view: GroupView, shown: dict[str, tuple[str, str]]) -> None:
        if not shown:
            print_note(f"{self._name}: {view.summary}. For the table: {self._advise('status')}")
        for row in view.targets:
            state = row.state, row.pull_status.phrase if row.pull_status else ""
            if state != shown.get(row.target, (TargetState.WAITING, "")):
                print_note(f"{row.name}: {row.state} {result_cell(row, now_ms())}".rstrip())
            shown[row.target] = state

    def _advise(self, verb: str) -> str:
        return current_audience().write(AdvisedCommand(verb, qualify_group(self._owner, self._name)))

    def _end(self, view: GroupView) -> None:
        self._print(view)
        if self.problems:
            raise typer.Exit(1)

    def _print(self, view: GroupView) -> None:
        if self._output is Output.JSON:
            print_json(view)
        else:
            stdout().print("\n".join(group_lines(view, now_ms())), soft_wrap=True)
