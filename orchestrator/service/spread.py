"""Spreads the tasks without a file's path, such as goals, evenly over the partitions of their topic.

Hashing their keys could give one worker twice as many agents as another. So a job numbers these tasks for
each role, and this number, the *ordinal*, decides the partition. A task keeps its ordinal, so all its rounds
go to one partition.

If one job gets the ordinals 0 to 2 for a role, the next job starts at 3. A header of a job's first record
holds its first ordinal for each role.
"""

from collections import Counter
from collections.abc import Mapping
from functools import cache
from math import gcd

import msgspec

from codeconvoy.schemas.job.state import NO_ORDINAL, JobState
from codeconvoy.schemas.job.work_kinds import kind_of, lane_of
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import partition_of

ORDINALS_HEADER = "first-turns"
"""Holds the first ordinal of each role, as a JSON object."""
_GOLDEN_SECTION = 0.382


class OrdinalCounter:
    """Hands out consecutive numbers, the ordinals, by which jobs' tasks are spread over partitions.

    The count is only in this process's memory. A repeated submission gets other ordinals, but only a job's
    first record counts.
    """

    def __init__(self) -> None:
        self._next: dict[str, int] = {}

    def header_for(self, job_id: str, spec: JobSpec, partitions: int, pool: str = "") -> Mapping[str, bytes]:
        """Reserve a number for each of a job's tasks without a path, by which it gets its partition.

        Return the Kafka header that holds the first of these ordinals for each role.
        """
        first = {}
        for role, count in Counter(task.role for task in listed_tasks(spec) if not task.path).items():
            queue = queue_name(role, pool)
            # If every process began at 0, short-lived ones would use only the first partitions.
            first[role] = self._next.get(queue, partition_of(job_id, partitions))
            self._next[queue] = first[role] + count
        return {ORDINALS_HEADER: msgspec.json.encode(first)}


def read_ordinals(headers: Mapping[str, bytes]) -> Mapping[str, int] | None:
    """Return a job's first task number for each role, from a header; None if missing or damaged."""
    try:
        ordinals = decoding.from_json(headers.get(ORDINALS_HEADER, b""), type=dict[str, int])
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
    return {role: ordinal for role, ordinal in ordinals.items() if 0 <= ordinal < 2**62}


def partition_for(job: JobState, task: Task, partitions: int) -> int | None:
    """Return the partition for a task, from its number within its role; None if its key is to be hashed.

    A merge always uses its key, because the detector dispatches merges, too, and does not know these numbers.
    """
    state = job.tasks.get(task.task_id)
    if state is None or state.turn == NO_ORDINAL or kind_of(task.work).continues_round:
        return None
    if lane_of(task) == task.task_id:
        return state.turn * _stride(partitions) % partitions
    return None


@cache
def _stride(partitions: int) -> int:
    """Return a step that visits every partition, and no neighbours in a row: one worker often has those."""
    steps = (step for step in range(1, partitions + 1) if gcd(step, partitions) == 1)
    return min(steps, key=lambda step: abs(step - _GOLDEN_SECTION * partitions))
