"""Turns the facts of a job in format 0 into facts that restore it with its tasks, results and costs."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Any, NamedTuple

from msgspec.structs import replace

from codeconvoy.orchestrator.admin.migration.old_records import OldFact
from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE
from codeconvoy.schemas.job_facts import (
    CallBegun,
    CallEnded,
    FactPayload,
    JobRestored,
    JobStatus,
    TaskRestored,
    WorkKind,
    WorkProgress,
)
from codeconvoy.schemas.job_spec import JobSpec, TaskKind, TaskSpec, workspace_for
from codeconvoy.schemas.results import Result
from codeconvoy.schemas.text import decoding

UNFINISHED = "unfinished when it was migrated"
FORKED = "its conflict was unresolved when it was migrated; `convoy task show TASK --diff` shows the draft"
_MAX_GAP = 10
"""The most visit numbers in a row that may have no task before the search for task ids ends.

An id holds the number of a unit's visit to a stage, and writing tests skipped a number.
"""


class NewChange(NamedTuple):
    number: int
    task_id: str
    paths: tuple[str, ...]


class OldJob:
    """One job as read from the old `jobs` topic. Its facts must include its submission."""

    def __init__(self, facts: Sequence[OldFact]) -> None:
        self.job_id = facts[0].job_id
        self._facts = defaultdict[str, list[OldFact]](list)
        for fact in facts:
            name = fact.payload["-type"].removeprefix("codeconvoy.")
            if not (self._facts["JobFinished"] and name.startswith("File")):  # a conflict of a later job
                self._facts[name].append(fact)
        submitted = self._facts["JobSubmitted"][0]
        self.submitted_at = submitted.timestamp
        before_end = takewhile(lambda fact: fact not in self._facts["JobFinished"], facts)
        self.ended_at = max(fact.timestamp for fact in (submitted, *before_end))
        spec = _convert_spec(submitted.payload["spec"])
        workspace = spec.workspace or workspace_for(spec.repository, spec.ref)
        # Each job had a branch of its own. Now the branch belongs to the workspace.
        self.spec = replace(spec, workspace=workspace, branch="")
        [end, *_] = [*self._all("JobFinished"), {"status": "cancelled", "reason": UNFINISHED}]
        self.status = JobStatus(end["status"])
        self.reason = end["reason"]
        self.has_finished = bool(self._facts["JobFinished"])
        self.imports = self._results("Imported")
        answers = self._all("TaskFailed", "TaskDone")
        rounds = _unbatched([*self._all("TaskDispatched"), *answers])
        self._rounds = dict(sorted((fact["task_id"], fact["round"]) for fact in rounds))  # the latest of each
        self._answers = {(answer["task_id"], answer["round"]): answer for answer in answers}

    def dead_edits(self) -> Iterator[str]:
        return (
            fact["event_id"] for fact in _unbatched(self._all("EventJudged")) if fact["verdict"] == "invalid"
        )

    def unknown_tasks(self) -> list[str]:
        """Return the tasks that were dispatched, and whose role and file could not be derived."""
        return sorted(self._rounds.keys() - {"", *(task.task_id for task in self._tasks())})

    def restored(self, changes: Sequence[NewChange], forked: Collection[str]) -> Iterator[FactPayload]:
        """Yield the facts that recreate this job in the new `jobs` topic, with its tasks and model calls.

        `changes` are the job's changes in the new workspace. `forked` names the tasks whose edits were in
        unresolved conflicts.
        """
        resolved = {fact["conflict_id"]: fact["strategy"] for fact in self._all("FileSettled")}
        yield JobRestored(
            spec=self.spec,
            status=self.status,
            reason=self.reason,
            submitted_at=self.submitted_at,
            changes=tuple(change.number for change in changes),
            conflicts=len({fact["conflict_id"] for fact in self._all("FileForked", "FileSettled")}),
            resolved=tuple(map(strategy_of, resolved.values())),
        )
        changed = defaultdict[str, set[str]](set)
        for change in changes:
            changed[change.task_id].update(change.paths)
        units = defaultdict[str, list[TaskRestored]](list)
        for task in self._tasks():
            task = replace(self._answered(task), changed=tuple(sorted(changed[task.task_id])))
            if task.task_id in forked:
                task = replace(task, progress=WorkProgress.UNFINISHED, reason=FORKED)
            units[task.unit].append(task)
        for tasks in units.values():
            progress = self._progress_of(tasks)
            yield from (replace(task, unit_progress=progress) for task in tasks)
        yield from (decoding.convert(call, CallBegun | CallEnded) for call in self._calls())

    def _all(self, *types: str) -> list[dict[str, Any]]:
        return [fact.payload for name in types for fact in self._facts[name]]

    def _results(self, name: str) -> list[dict[str, Any]]:
        results = (fact["result"] for fact in self._all("TaskDone"))
        return [result for result in results if result["-type"] == f"codeconvoy.{name}"]

    def _tasks(self) -> Iterator[TaskRestored]:
        """Yield the tasks. Facts name only their ids, and queues expire, so the ids are derived again."""
        for kind, role, ordinal in (
            (WorkKind.IMPORT, GIT_ROLE, 0),
            (WorkKind.PLAN, self.spec.planner, 0),
            (WorkKind.IMPORT, GIT_ROLE, 1),
            (WorkKind.CHECK, RUNNER_ROLE, 0),
            (WorkKind.PUBLISH, GIT_ROLE, 0),
        ):
            yield from self._dispatched(kind, TaskSpec(role=role), "", ordinal)
        for unit, specs in self._units().items():
            yield from self._tasks_of(unit, specs)
        for fork in self._all("FileForked"):
            task_id = ids.derived("task", self.job_id, "resolve", fork["conflict_id"], fork["attempt"])
            role = self.spec.pipeline.merge if fork["strategy"] == "semantic" else fork["loser_role"]
            if task_id in self._rounds:
                spec = TaskSpec(role=role, path=fork["path"])
                yield TaskRestored(task_id=task_id, kind=WorkKind.EDIT, spec=spec)

    def _units(self) -> Mapping[str, Sequence[TaskSpec]]:
        planned = [task for plan in self._results("Planned") for task in plan["tasks"]]
        units = defaultdict[str, list[TaskSpec]](list)
        for task in decoding.convert(planned, list[TaskSpec]) or self.spec.tasks:
            unit_key = task.path if task.kind is TaskKind.EDIT else f"{task.path}#{task.role}"
            units[unit_key].append(task)
        for path in (file["path"] for result in self.imports for file in result["files"]):
            units.setdefault(path, [TaskSpec(role=role, path=path) for role in self.spec.pipeline.generate])
        return {unit: specs for unit, specs in units.items() if specs}

    def _tasks_of(self, unit: str, specs: Sequence[TaskSpec]) -> Iterator[TaskRestored]:
        path = specs[0].path
        pipeline = self.spec.pipeline
        for ordinal, spec in enumerate(specs):
            yield from self._dispatched(WorkKind(spec.kind.value), spec, unit, ordinal)
        for role in pipeline.test if unit == path else ():
            yield from self._dispatched(WorkKind.TEST, TaskSpec(role=role, path=path), unit, 0)
        stages = [(WorkKind.REVIEW, TaskSpec(role=role, path=path)) for role in pipeline.review]
        run = TaskSpec(role=RUNNER_ROLE, path=test_path_for(path, self.spec.test_directory))
        stages += [(WorkKind.RUN, run), (WorkKind.REVERT, TaskSpec(role=GIT_ROLE, path=path))]
        visit = 0
        last = 0
        while (visit := visit + 1) <= last + _MAX_GAP:
            for task in (task for stage in stages for task in self._dispatched(*stage, unit, visit)):
                last = visit
                yield task

    def _dispatched(self, kind: WorkKind, spec: TaskSpec, unit: str, ordinal: int) -> Iterator[TaskRestored]:
        task_id = ids.task_id(self.job_id, kind, spec.role, unit, ordinal)
        if task_id in self._rounds:
            yield TaskRestored(task_id=task_id, kind=kind, spec=spec, unit=unit)

    def _answered(self, task: TaskRestored) -> TaskRestored:
        task = replace(task, round=self._rounds[task.task_id])
        answer = self._answers.get((task.task_id, task.round))
        if answer is None:
            return replace(task, progress=WorkProgress.UNFINISHED, reason="no worker has answered")
        if "result" not in answer:
            return replace(task, progress=WorkProgress.FAILED, reason=answer["reason"])
        files = [file["path"] for file in answer["result"].get("files", ()) if file["event_id"]]
        result = {**answer["result"], "files": files, "change": 0, "summary": ""}
        return replace(task, result=decoding.convert(result, Result))

    def _progress_of(self, tasks: Sequence[TaskRestored]) -> WorkProgress:
        """Return how far a unit came. No fact states that, so it is concluded from the unit's tasks."""
        if self.status is JobStatus.SUCCEEDED:
            return WorkProgress.DONE
        is_taken_back = any(task.kind is WorkKind.REVERT and task.spec.path in task.changed for task in tasks)
        if is_taken_back or any(task.progress is WorkProgress.FAILED for task in tasks):
            return WorkProgress.FAILED
        pipeline = self.spec.pipeline
        if pipeline.test:
            last = WorkKind.RUN
        elif pipeline.review:
            last = WorkKind.REVIEW
        else:
            last = WorkKind.EDIT
        has_run_out = self.status in (JobStatus.PARTIAL, JobStatus.FAILED)
        is_through = has_run_out or tasks[-1].kind is last or not any(task.changed for task in tasks)
        is_done = is_through and all(task.progress is WorkProgress.DONE for task in tasks)
        if is_done:
            return WorkProgress.DONE
        return WorkProgress.UNFINISHED

    def _calls(self) -> Iterator[dict[str, Any]]:
        """Yield each model call's beginning and end together: a ledger has a limited set of open calls."""
        ends = {fact["call_id"]: [fact] for fact in self._all("CallEnded")}
        for begun in self._all("CallBegun"):
            yield from (begun, *ends.get(begun["call_id"], ()))


def _unbatched(payloads: Sequence[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    return (part for payload in payloads for part in (payload, *payload.get("also", ())))


def strategy_of(name: str) -> Strategy:
    """Convert the name of a merge strategy in format 0 to a `Strategy`. `identical` becomes `three_way`."""
    if name == "identical":
        return Strategy.THREE_WAY
    return Strategy(name)


def _convert_spec(old: Mapping[str, Any]) -> JobSpec:
    fields = {name: value for name, value in old.items() if name not in ("together", "unsandboxed")}
    if fields.get("on_move") == "repair":
        fields["on_move"] = "tell"
    return decoding.convert(fields, JobSpec)
