"""Validates the ids, needs, sets and priorities of tasks, whether a job file lists them or a planner."""

import difflib
import re
from collections.abc import Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MAX_PRIORITY, TaskKind, TaskSpec

MAX_ID_CHARS = 100
MAX_CYCLE_SHOWN = 12
_ID = re.compile(rf"\w[\w.-]{{0,{MAX_ID_CHARS - 1}}}")


class _Set(NamedTuple):
    name: str


type _Node = int | str | _Set
"""The position of a task, a path that tasks edit, or a set of tasks."""


def order_problems(tasks: Sequence[TaskSpec]) -> Iterator[BadInput]:
    positions: dict[str, int] = {}
    for i, task in enumerate(tasks):
        if task.id and positions.setdefault(task.id, i) != i:
            reason = f"{task.id!r} is also the id of tasks[{positions[task.id]}]"
            yield BadInput(f"tasks[{i}].id", reason, "Give each task its own id")
        elif task.id and not _ID.fullmatch(task.id):
            remedy = f"Use up to {MAX_ID_CHARS} letters, digits, '_', '-' and '.', and begin with a letter"
            yield BadInput(f"tasks[{i}].id", f"{task.id[:MAX_ID_CHARS]!r} is not a valid id", remedy)
        if abs(task.priority or 0) > MAX_PRIORITY:
            remedy = f"Use {-MAX_PRIORITY} to {MAX_PRIORITY}"
            yield BadInput(f"tasks[{i}].priority", f"{task.priority} is out of range", remedy)
        if task.together and not _ID.fullmatch(task.together):
            reason = f"{task.together[:MAX_ID_CHARS]!r} is not a valid name of a set"
            yield BadInput(f"tasks[{i}].together", reason, "Write it like an id, such as 'async-port'")
        elif task.together and (task.path or task.kind is not TaskKind.EDIT):
            reason = "only goals without a `path` can be checked together"
            yield BadInput(f"tasks[{i}].together", reason, "Remove `path`, and name the file in `writes`")
    for i, task in enumerate(tasks):
        for n, need in enumerate(task.needs):
            if need not in positions:
                yield _unknown_id(f"tasks[{i}].needs[{n}]", need[:MAX_ID_CHARS], positions)
    try:
        _graph(tasks, positions).prepare()
    except CycleError as error:
        yield _cycle(tasks, error.args[1][::-1])


def _edited_file(task: TaskSpec) -> str:
    if task.kind is TaskKind.EDIT:
        return task.path
    return ""


def _graph(tasks: Sequence[TaskSpec], positions: Mapping[str, int]) -> TopologicalSorter[_Node]:
    """Return the graph of waits."""
    graph = TopologicalSorter[_Node]()
    for i, task in enumerate(tasks):
        if own := _edited_file(task):
            graph.add(own, i)
        if task.together:
            graph.add(_Set(task.together), i)
        for needed in (positions[need] for need in task.needs if need in positions):
            if name := tasks[needed].together:
                graph.add(i, _Set(name))
            path = _edited_file(tasks[needed])
            graph.add(i, needed if path in ("", own) else path)
    return graph


def _unknown_id(field: str, need: str, positions: Mapping[str, int]) -> BadInput:
    close = difflib.get_close_matches(need, positions, 1)
    remedy = f"Did you mean {close[0]}?" if close else "Set `id` on the task that must come first"
    return BadInput(field, f"unknown task id {need!r}", remedy)


def _cycle(tasks: Sequence[TaskSpec], nodes: Sequence[_Node]) -> BadInput:
    members = [node for node in nodes[:-1] if isinstance(node, int)]
    names = [tasks[i].id or f"tasks[{i}]" for i in members]
    if len(names) > MAX_CYCLE_SHOWN:
        names[MAX_CYCLE_SHOWN:] = ["…"]
    reason = f"these tasks wait for each other in a cycle: {' → '.join([*names, names[0]])}"
    if path := next((node for node in nodes if isinstance(node, str)), ""):
        reason += f" (to need a task of {path!r} is to need all tasks of that file)"
    remedy = "Remove one of these needs"
    if name := next((node.name for node in nodes if isinstance(node, _Set)), ""):
        reason += f" (the tasks of {name!r} land together, so to need one is to need all)"
        remedy += ". The tasks of a set work at the same time, and can't need each other"
    return BadInput(f"tasks[{members[0]}].needs", reason, remedy)
