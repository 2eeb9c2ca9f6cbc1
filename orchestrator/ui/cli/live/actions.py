"""Carries out the keys of the live view: opens a prompt, and sends what the user enters to the fleet."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

from prompt_toolkit.buffer import Buffer
from prompt_toolkit.document import Document
from rich.text import Text

from codeconvoy.orchestrator.actions.applying.apply import ApplyOptions
from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, checking_here
from codeconvoy.orchestrator.actions.applying.record_applied import after_apply
from codeconvoy.orchestrator.actions.applying.record_refusal import after_refusal
from codeconvoy.orchestrator.actions.applying.selection import apply_together, prepare_wanted, prepare_whole
from codeconvoy.orchestrator.actions.by_hand.vote import accept_plan
from codeconvoy.orchestrator.actions.project.attaching import TypedText, attach_to_message
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.further_goals import joins, start_goal_like, typed_choices
from codeconvoy.orchestrator.client.steering import Steering, Stopped
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.job_file.plans import plan_text
from codeconvoy.orchestrator.ui.cli.live.goal_pages import plan_texts
from codeconvoy.orchestrator.ui.cli.live.prompts import TEXT, Dialog, Values
from codeconvoy.orchestrator.ui.cli.live.view import LiveView
from codeconvoy.orchestrator.ui.cli.terminal.cells import one_line
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.plan import PlanView, plan_of
from codeconvoy.orchestrator.views.results.branch_result import GoalAction
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.whole_result import is_applicable, read_whole_result_of
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.workers.sandbox.command_log import CommandLog

_NO_CHOICES = dict.fromkeys(PARTS, "")


@dataclass(frozen=True, slots=True)
class Actions:
    """The actions behind the live view's keys, such as answer, retry, drop and apply.

    A prompt acts on the goal that was selected when the prompt was opened.
    """

    view: LiveView
    control: JobControl

    # What is offered. The client decides whether it is done.

    @property
    def asking(self) -> TaskState | None:
        """The task whose question the key `a` answers; None if no task has a question.

        A planner whose plan waits comes first, then the selected goal, then the other goals in order.
        """
        if self.planner:
            return self.planner
        goals = [self._goal, *self.view.goals] if self.view.chosen else []
        waiting = (goal for goal in goals if goal.status.is_pending)
        return next((task.state for goal in waiting for task in goal.authors if task.question), None)

    @property
    def planner(self) -> TaskState | None:
        """The planner's task whose plan waits for the user's approval; None if there is none.

        The watched job comes first, then the other open jobs of the branch.
        """
        job = self._job_with_waiting_plan
        return job.waiting_planner if job else None

    @property
    def _waiting_plan(self) -> PlanView | None:
        job = self._job_with_waiting_plan
        return plan_of(job) if job else None

    @property
    def _job_with_waiting_plan(self) -> JobState | None:
        views = (self.view.job, *(self.view.inbox.open_views if self.view.inbox else ()))
        return next(
            (view.job for view in views if view and self.view.fleet and view.job.waiting_planner), None
        )

    def offers(self, *actions: GoalAction) -> bool:
        if self.view.chosen is None or self.view.inbox is None:  # a job's goals are read before its branch
            return False
        return any(action in actions for action in self._inbox.list_actions(self._goal))

    @property
    def can_add(self) -> bool:
        inbox = self.view.inbox
        return inbox is not None and (inbox.is_current or joins(self._job, inbox))

    @property
    def can_update(self) -> bool:
        if (inbox := self.view.inbox) is None or not inbox.job_to_update.ended:  # it updates by itself
            return False
        return bool(inbox.to_update or any(goal.has_conflict for goal in inbox.goals))

    @property
    def can_apply(self) -> bool:
        inbox = self.view.inbox
        if inbox is None or self.can_update:
            return False
        return any(map(is_applicable, inbox.to_apply)) and inbox.is_local and not inbox.needs_switch

    # One goal

    def answer(self) -> None:
        if (state := self.asking) is None or (question := state.open_question) is None:
            return

        async def send(values: Values) -> str:
            tell = partial(Steering.tell, wanted=state.task.task_id, text=values[TEXT], is_answer=True)
            pictures = self._pictures_in(values[TEXT])
            await self.control.steer(partial(tell, question=question.number, attachments=pictures))
            return "The agent has your answer"

        if state.waiting_plan:
            agent = "planner"
            is_edited = _name_edit(state) in self.view.form.unsent
            title = "The plan, without your edits: an answer does not send them" if is_edited else "The plan"
            self.view.open_text(title, plan_texts(state.waiting_plan, self._waiting_plan))
        else:
            agent = f"agent of “{one_line(subject_of(state.task))}”"
            texts = (Text(plain(text)) for text in (question.preamble, question.text) if text)
            self.view.open_text(f"The {agent} asks", texts, follows=True)
        self.view.form.open(Dialog(_name_answer(agent), {TEXT: ""}, send))

    def tell(self, *, interrupts: bool = False) -> None:
        task_id = self._goal.task.task.task_id

        async def send(values: Values) -> str:
            tell = partial(Steering.tell, wanted=task_id, text=values[TEXT], interrupts=interrupts)
            pictures = self._pictures_in(values[TEXT])
            await self.control.steer(partial(tell, attachments=pictures, limits=_options_of(values)))
            return "Sent"

        label = f"Interrupt {self._title} with:" if interrupts else f"Message for {self._title}:"
        self.view.form.open(Dialog(label, {TEXT: ""} | _NO_CHOICES, send))

    def retry(self) -> None:
        task_id = self._goal.task.task.task_id

        async def send(values: Values) -> str:
            await self.control.steer(partial(Steering.retry, wanted=task_id, limits=_options_of(values)))
            return "The goal goes on"

        self.view.form.open(Dialog(f"Retry {self._title}. An empty field stays as it is:", _NO_CHOICES, send))

    def stop(self) -> None:
        task_id = self._goal.task.task.task_id

        async def act(steering: Steering) -> str:
            stopped = await steering.cancel(task_id)
            assert isinstance(stopped, Stopped), "the id is a task's"
            return "Its edits are kept. Press r to continue" if stopped.is_stopped else stopped.summary

        self._confirm(f"Stop the agent of {self._title}?", act)

    def drop(self) -> None:
        goal = self._goal
        task_id = self._goal.task.task.task_id

        async def act(steering: Steering) -> str:
            await steering.cancel(task_id)
            try:
                await steering.undo(goal.drop_id, keeps_drop=True)
            except GoalNeeded as needed:
                choices = "Press u to have agents adapt that work, x to drop it too, or r to restore the goal"
                return f"Dropped, but other work needs it: {needed.cause}\n{choices}"
            return "Dropped. Press r to restore the goal"

        stop = "stop its agent, and " if self.offers("stop") else ""
        self._confirm(f"{self._title}: {stop}drop {goal.dropped_part}?", act)

    # A plan

    def accept(self) -> None:
        """Show the plan with the user's edits, and ask whether to start it."""
        job = self._job_with_waiting_plan
        if job is None or (state := job.waiting_planner) is None or state.waiting_plan is None:
            return
        edited = self.view.form.unsent.get(_name_edit(state), {}).get(TEXT)

        async def act(steering: Steering) -> str:
            await accept_plan(steering.fleet, job, state.task.last_message + 1, edited)
            self.view.form.unsent.pop(_name_edit(state), None)
            await self.control.resume(job)
            return "The plan has started"

        texts = (
            plan_texts(state.waiting_plan, self._waiting_plan) if edited is None else [Text(plain(edited))]
        )
        self.view.open_text("The plan" if edited is None else "Your edited plan", texts)
        has_answer = _name_answer("planner") in self.view.form.unsent
        self._confirm("Start this plan, without your answer?" if has_answer else "Start this plan?", act)

    async def edit_plan(self) -> None:
        """Open the waiting plan in the user's editor, and then ask whether to start it.

        The edited text is kept until the plan has started, so that declining does not lose it.
        """
        if (state := self.planner) is None or state.waiting_plan is None:
            return
        text = plan_text(state.task.terms.goal, state.waiting_plan.tasks, state.waiting_plan.contract).strip()
        kept = self.view.form.unsent.pop(_name_edit(state), {TEXT: text})
        editor = Buffer(document=Document(kept[TEXT]), tempfile_suffix=".yaml")
        await editor.open_in_editor()
        if editor.text.strip() not in ("", text):  # an emptied file gives the edits up, as in git
            self.view.form.unsent[_name_edit(state)] = {TEXT: editor.text}
        self.accept()

    # The branch

    def add_goal(self) -> None:
        job = self._job
        is_joining = joins(job, self._inbox)

        async def send(values: Values) -> str:
            if is_joining:
                async with self.control.visit(writes=True) as visit:
                    pictures = self._pictures_in(values[TEXT])
                    await self.control.steering(visit.fleet).add_goal(job.job_id, values[TEXT], pictures)
            else:
                await start_goal_like(self.control, job, values[TEXT], _options_of(values))
            return "The goal is added"

        choices = {} if is_joining else _NO_CHOICES | typed_choices(job)
        self.view.form.open(Dialog("New goal:", {TEXT: ""} | choices, send))

    def update(self) -> None:
        job_id = self._inbox.job_to_update.job_id

        async def send(_: Values) -> str:
            await self.control.steer(partial(Steering.update, wanted=job_id, here=Path.cwd()))
            return "The update has started"

        self.view.form.open(Dialog(f"Update the result to fit {one_line(self._inbox.branch)}?", {}, send))

    def apply(self) -> None:
        inbox = self._inbox
        job = inbox.result_job

        async def act(steering: Steering) -> str:
            fleet = steering.fleet
            if inbox.needs_id and not job.ended:  # a job's id means all of its work
                read = partial(read_whole_result_of, fleet, job)
                parts = await prepare_whole(fleet, read, Path.cwd(), squash=False)
            else:
                parts = await prepare_wanted(fleet, job.job_id if inbox.needs_id else None, Path.cwd())
            check = ApplyCheck(checking_here(steering.settings, CommandLog()), steering.on_note)
            options = ApplyOptions(check, leaves_conflicts=False)
            try:
                applied = await asyncio.to_thread(apply_together, parts, options)
            except (BadInput, Unavailable) as error:
                await after_refusal(fleet, parts, error)
                raise
            for note in (*applied.notes, *await after_apply(fleet, parts[-1].changes.latest)):
                steering.on_note(note)
            return applied.summary

        self._confirm(f"Apply {counted(len(inbox.to_apply), 'goal')} to {one_line(inbox.branch)}?", act)

    # Their parts

    @property
    def _goal(self) -> GoalView:
        assert self.view.chosen is not None, "the key needs a goal"
        return self.view.chosen

    @property
    def _inbox(self) -> BranchInbox:
        assert self.view.inbox is not None, "the key needs a branch"
        return self.view.inbox

    @property
    def _job(self) -> JobState:
        """The job whose settings a new goal gets."""
        return self.view.job.job if self.view.job else self._inbox.job

    @property
    def _title(self) -> str:
        return f"“{one_line(self._goal.title)}”"

    def _confirm(self, question: str, act: Callable[[Steering], Awaitable[str]]) -> None:
        async def send(_: Values) -> str:
            async with self.control.visit(writes=True) as visit:
                return await act(self.control.steering(visit.fleet))

        self.view.form.open(Dialog(question, {}, send))

    def _pictures_in(self, text: str) -> tuple[Attachment, ...]:
        typed = TypedText(text, (Path.cwd(),))
        return attach_to_message(typed, (), self.control.settings.cache, self.control.on_note)


def _name_answer(agent: str) -> str:
    return f"Answer the {agent}:"


def _name_edit(planner: TaskState) -> str:
    return f"plan {planner.task.task_id} {planner.task.round}"


def _options_of(values: Values) -> JobOptions:
    """Return the choices that are filled in. The others stay as they are, or follow convoy.toml."""
    chosen = {name: values[name] for name in PARTS if values[name]}
    return cast("JobOptions", chosen | ({"agent": (values["agent"],)} if values["agent"] else {}))
