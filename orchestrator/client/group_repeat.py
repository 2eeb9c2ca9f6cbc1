"""Compares a repeated `convoy run --each` with the group that it has started before, and changes nothing."""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.views.groups.group import short_names
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import (
    AGENT_SETUP,
    ALLOW_CI_CHANGES,
    COMMAND_FLAGS,
    check_difference,
    describe_difference,
    infer_options,
)
from codeconvoy.schemas.group.life import TargetStep, plan_group
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text.excerpts import first_names

_NAMED = 10


@dataclass(frozen=True)
class RepeatedCommand:
    """A `convoy run --each` whose group exists, and how its options differ from the last command's."""

    group: JobGroup
    steps: Mapping[str, TargetStep]
    wanted: Mapping[str, JobSpec]
    """The jobs that were wanted so far, by target."""
    options: Mapping[str, str]
    difference: list[str]

    def unlisted(self, listed: Collection[str]) -> list[str]:
        """Return the paths and URLs of the group's targets that this command does not list.

        They have to be planned again with the new options. If the options have not changed, return none.
        """
        if self.group.command and not self.difference:
            return []
        specs = (spec for name, spec in self.wanted.items() if name not in listed)
        return [os.path.join(spec.repository, spec.directory).rstrip("/") for spec in specs]

    def check_problems(self, problems: Mapping[str, str], listed: Collection[str]) -> dict[str, str]:
        """Return `problems`, the reasons why targets can't be planned, without the irrelevant targets.

        Those are the dropped targets, and the finished ones that the command does not list. Raise `BadInput`
        if the options have changed and an unfinished target has a problem, since it would keep the old
        options.
        """
        finished = (name for name, step in self.steps.items() if step.is_done and name not in listed)
        ignored = {*self._dropped, *finished}
        kept = {name: reason for name, reason in problems.items() if name not in ignored}
        for name, reason in kept.items():
            if self.difference and name in self.steps and not self.steps[name].is_done:
                remedy = f"Nothing was changed. Repair it, or drop it: convoy cancel {self._address(name)}"
                raise BadInput("--each", f"{name} can't follow the changed command: {reason}", remedy)
        return kept

    def notes(self, listed: Collection[str]) -> Iterator[str]:
        if self.difference:
            yield "\n  ".join(("The command has changed, for all unfinished targets:", *self.difference))
        left_out = {*listed, *self._dropped}
        if kept := [name for name, step in self.steps.items() if not (name in left_out or step.is_done)]:
            remedy = f"To drop one: convoy cancel {self._address(kept[0])}"
            yield f"Note: not listed, but still in the group: {self._listed(kept)}. {remedy}"
        if dropped := [name for name in self._dropped if name in listed]:
            remedy = f"To take one back: convoy retry {self._address(dropped[0])}"
            yield f"Note: listed, but dropped: {self._listed(dropped)}. {remedy}"

    @property
    def _dropped(self) -> list[str]:
        return [name for name, target in self.group.targets.items() if target.is_dropped]

    @property
    def _rows(self) -> dict[str, str]:
        return short_names({*self.group.targets, *self.group.unusable})

    def _address(self, target: str) -> str:
        return f"{self.group.spec.name}:{self._rows[target]}"

    def _listed(self, targets: Collection[str]) -> str:
        rows = self._rows
        return first_names([rows[target] for target in targets], _NAMED)


async def read_repeat(steering: GroupSteering, options: Mapping[str, str]) -> RepeatedCommand | None:
    """Compare the options of a `convoy run --each` with those of its group's last command.

    Return None if the group is new. Raise `BadInput` if the group can't take the new options.
    """
    if await steering.find() is None:
        return None
    group, pulls = await steering.read_with_pulls()
    if any(member.ticket for member in group.members):
        raise BadInput("--name", f"group {group.spec.name} has a goal for each ticket", "Choose another name")
    wanted = await steering.wanted_specs(group)
    before = (
        group.command.options if group.command else infer_options(wanted[group.members[-1].target], options)
    )
    if ALLOW_CI_CHANGES in before and "--pr" in options:
        options = {**options, ALLOW_CI_CHANGES: before[ALLOW_CI_CHANGES]}
    if AGENT_SETUP in before and not COMMAND_FLAGS & options.keys():
        options = {**options, AGENT_SETUP: before[AGENT_SETUP]}
    if any(job.has_work or job.is_working for job in group.members):
        check_difference(before, options)
    return RepeatedCommand(
        group, plan_group(group, pulls), wanted, options, describe_difference(before, options)
    )
