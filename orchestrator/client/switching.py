"""Gives the goals of a `retry` or a `tell` the agent, model and effort with which they continue."""

import asyncio
import dataclasses
from dataclasses import dataclass, field

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.choosing import Chooser, read_file_wish, wish_of
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.fleet.addresses import has_standing_fleet
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.hosting.local.job_fleet import check_roles
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.schemas.commands import ChooseCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import AgentWish


@dataclass(slots=True)
class Switching:
    """Applies the `--agent`, `--model` and `--effort` of one `convoy retry` or `convoy tell`.

    `switch_running` changes the tasks of a running job, and `complete` changes the new job, if there is one.
    """

    fleet: Fleet
    settings: Settings
    on_note: OnNote
    options: JobOptions
    _roles: list[str] = field(default_factory=list)
    """The agents that have got a goal of the running job."""

    async def switch_running(self, job: JobState, goal: TaskState | None) -> None:
        """Move a running job's `goal`, or else all its open goals, to the chosen agent, model and effort."""
        if job.spec is None or job.ended or job.ends_as or (goal and not takes_messages(job)):
            return
        states = [goal] if goal else [state for state in job.tasks.values() if state.status.is_open]
        authors = [state.task for state in states if kind_of(state.task.work).takes_messages]
        if not (authors and takes_messages(job)) or (goal is None and job.spec.until):
            if wish_of(self.options) != AgentWish():
                short = job.job_id[:SHORT_ID]
                remedy = f"First run: convoy cancel {short}"
                raise BadInput(
                    "job", f"{short} is running, and can't give that work to another agent", remedy
                )
            return
        chooser = await self._chooser(job.spec)
        for position, task in enumerate(authors):
            if (choice := chooser.choose(task.choice, position)) == task.choice:
                continue
            if choice.agent not in (task.role, *self._roles) and not has_standing_fleet(self.settings):
                await asyncio.to_thread(check_roles, self.settings, [choice.agent])
            command = ChooseCommand(job_id=job.job_id, task_id=task.task_id, by=user_name(), choice=choice)
            await send_command(self.fleet, command)
            self._roles.append(choice.agent)
            self.on_note(f"Goal {task.goal_id[:SHORT_ID]} goes on with {choice}")

    async def complete(self, continuation: Continuation) -> Continuation:
        """Return `continuation` with the chosen agent, model and effort in its new job.

        If there is no new job, add the agents that `switch_running` has chosen to the running job's roles, so
        that the caller starts their workers.
        """
        if (spec := continuation.successor) is not None:
            chosen = (await self._chooser(spec)).successor()
            earlier = {str(spec.choice_of(task)) for task in spec.tasks}
            for choice in sorted({str(chosen.choice_of(task)) for task in chosen.tasks} - earlier):
                self.on_note(f"The work goes on with {choice}")
            return dataclasses.replace(continuation, successor=chosen)
        if self._roles and (spec := continuation.job.spec):  # the projection may not have them yet
            spec = replace(spec, added_roles=(*spec.added_roles, *self._roles))
            return dataclasses.replace(continuation, job=replace(continuation.job, spec=spec))
        return continuation

    async def _chooser(self, spec: JobSpec) -> Chooser:
        file = await asyncio.to_thread(read_file_wish, spec, self.fleet.cache)
        return Chooser(spec, wish_of(self.options), file)
