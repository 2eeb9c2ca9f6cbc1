"""What the commands do if they are given a group. Each ends with the group's table."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from functools import cache
from itertools import count
from typing import TypeVar

import msgspec
import typer

from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    print_json,
    print_note,
    stdout,
    stored_fleet,
    terminal_control,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.terminal.group_table import group_lines, result_cell
from codeconvoy.orchestrator.views.group import GroupView, view_group, with_delays
from codeconvoy.orchestrator.views.pull_states import PullStates
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.job.scheduling.group import target_of
from codeconvoy.schemas.job_spec import JobSpec

POLL_SECONDS = 0.5
POLLS_PER_EXPLANATION = 20
T = TypeVar("T")


class GroupCommands:
    """One command's work on a group."""

    def __init__(self, owner: str, name: str, output: Output) -> None:
        self.problems: dict[str, str] = {}
        """The targets for which this command has failed, with the reasons."""
        self._owner = owner
        self._name = name
        self._output = output
        self._pulls = PullStates(os.environ)
        self._control = terminal_control()

    def status(self) -> None:
        self._print(self.steer(self._explained_view))

    def tell(self, text: str, budget: float | None) -> None:
        if budget is not None:
            raise BadInput("--budget", "a rule starts no job", "Leave it out")
        with stored_fleet(writes=True):
            self.steer(lambda group: group.add_rule(text))
            print_note(f"All running and later agents of group {self._name} get the rule")
            self._end(self.steer(self._view))

    def approve(self, comment: str) -> None:
        if comment:
            raise BadInput("COMMENT", "a pilot takes none", f'Give a rule: convoy tell {self._name} "RULE"')
        with (
            stored_fleet(writes=True),
            self._control.attend_group(self.steer(GroupSteering.open_specs)) as kind,
        ):
            self.steer(GroupSteering.approve)
            self.watch(kind)

    def cancel(self, reason: str, *, waits: bool) -> None:
        with stored_fleet(writes=True):
            self.steer(lambda group: group.cancel(reason))
            action = self._follow if waits else self._view
            self._end(self.steer(action))

    def retry(self, budget: float | None, rules: Sequence[str]) -> None:
        async def plan(group: GroupSteering) -> list[JobSpec]:
            for text in rules:
                await group.add_rule(text)
            return await group.plan_retries(self._pulls.ended)

        self._continue(plan, budget)

    def update(self, budget: float | None) -> None:
        self._continue(lambda group: group.plan_updates(self._pulls.ended), budget)

    def fix(self, fix_one: Callable[[str], None]) -> None:
        """Call `fix_one` with the workspace of each pull request that is not known to have ended."""
        with stored_fleet(writes=True):
            self.steer(self._view)
            for spec in self.steer(lambda group: group.specs_with_pull(self._pulls.ended)):
                try:
                    fix_one(spec.workspace)
                except ConvoyError as error:
                    self.problems[target_of(spec)] = str(error)
                except typer.Exit as ended:
                    if ended.exit_code != 1:
                        raise
                    self.problems[target_of(spec)] = "feedback is left"
            self._end(self.steer(self._view))

    def _continue(
        self, plan: Callable[[GroupSteering], Awaitable[list[JobSpec]]], budget: float | None
    ) -> None:
        if budget == 0:
            raise BadInput("--budget", "a group's budget can't be removed", "Give its new total")
        with stored_fleet(writes=True):
            self.steer(self._view)
            specs = self.steer(plan)
            with self._control.attend_group([*specs, *self.steer(GroupSteering.open_specs)]) as kind:
                if budget is not None:
                    self.steer(lambda group: group.change(usd=budget))
                self.steer(lambda group: group.submit(specs))
                self.watch(kind)

    def steer(self, work: Callable[[GroupSteering], Awaitable[T]]) -> T:
        async def run(fleet: Fleet) -> T:
            group = GroupSteering(fleet, self._owner, self._name)
            result = await work(group)
            self.problems |= group.problems
            return result

        return with_fleet(run)

    def detach(self, kind: FleetKind) -> None:
        if kind is not FleetKind.STANDING:
            for member in self.steer(GroupSteering.read).members:
                if not member.status.ended:
                    self._control.keep_fleet(member.job_id)
        self._end(self.steer(self._view))

    def watch(self, kind: FleetKind) -> None:
        """Follow the group until it needs a person. Exit with 1 unless all targets are finished."""
        try:
            view = self.steer(self._follow)
        except KeyboardInterrupt:
            if kind is FleetKind.STANDING:
                print_note(f"The group is still running. Cancel it: convoy cancel {self._name}")
            else:
                print_note(f"The group pauses when its fleet stops. Continue it: convoy retry {self._name}")
            raise
        self._end(view)
        if not view.is_finished:
            raise typer.Exit(1)

    async def _view(self, steering: GroupSteering) -> GroupView:
        group = await self._control.read_through_outage(steering.read)
        await self._pulls.refresh(group.pulls)
        return view_group(group, self._pulls, self.problems)

    async def _explained_view(self, steering: GroupSteering) -> GroupView:
        view = await self._view(steering)
        return await self._control.read_through_outage(lambda: with_delays(steering.fleet, view))

    async def _follow(self, steering: GroupSteering) -> GroupView:
        shown: dict[str, str] = {}
        note_once = cache(print_note)
        polls = count(1)
        while (view := await self._view(steering)).is_working:
            if self._output is Output.TEXT:
                if not shown:
                    print_note(f"{self._name}: {view.summary}. For the table: convoy status {self._name}")
                for row in view.targets:
                    if row.state != shown.get(row.target, "waiting"):
                        print_note(f"{row.name}: {row.state} {result_cell(row)}".rstrip())
                    shown[row.target] = row.state
            if next(polls) % POLLS_PER_EXPLANATION == 0:
                for row in (await self._explained_view(steering)).targets:
                    if row.state == "working" and row.reason:
                        note_once(f"{row.name}: {row.reason}")
            await asyncio.sleep(POLL_SECONDS)
        return view

    def _end(self, view: GroupView) -> None:
        self._print(view)
        if self.problems:
            raise typer.Exit(1)

    def _print(self, view: GroupView) -> None:
        if self._output is Output.JSON:
            print_json(msgspec.to_builtins(view))
        else:
            stdout().print("\n".join(group_lines(view)), soft_wrap=True)
