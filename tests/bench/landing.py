"""How fast work lands in one workspace, which is one partition and one line of changes.

Without conflicts each proposal changes a file of its own. With conflicts all proposals of a file are made on
the same snapshot: the first one lands, each other one is merged by the service role `merge`. The clock starts
when the first proposal is sent to an open workspace, and stops when the last change can be read.

The latency is that of a worker with an agent that answers at once: from its answer, through the stored
result, the proposal and the projection, to the moment when a reader of the workspace sees the change.
"""

import asyncio
import time
from collections.abc import Iterator, Sequence
from functools import partial
from multiprocessing.process import BaseProcess
from pathlib import Path
from statistics import median

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import Edit, Proposed, Terms, WorkspaceOpened
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from tests.bench import load
from tests.bench.changes import path_of, record_of
from tests.bench.figures import Figure, Wrong
from tests.bench.fleet_parts import commands, fleet_on, run_process
from tests.bench.load import WORKSPACE, Keyed
from tests.bench.stub_agents import roles_file
from tests.bench.testbed import BenchTestbed, check_alive, children, cpu_seconds
from tests.support.processes.fleets import unique_prefix
from tests.support.waits import WAIT_SECONDS

PLAIN, MERGED, SIDE_BY_SIDE = 20_000, 1_000, 20
"""Proposals without conflicts and with, and how many of these change one file."""
ANSWERS = 200
STILL_SECONDS = WAIT_SECONDS
"""Without a change that lands, after which none will."""
PLAIN_AIM, MERGED_AIM, VISIBLE_AIM = 500.0, 50.0, 50.0
"""Changes a second, and milliseconds."""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure the rates without and with merges, and the latency.

    Raises:
        Wrong: a proposal has not landed.
    """
    codec = Codec.create()
    plain = testbed.count(PLAIN, 300)
    records = [_added(codec, number) for number in range(plain)]
    rate, limit = _landed(testbed, records, plain, "detector", "projector")
    how = f"{plain:,} proposals of one file each; detector and projector"
    yield Figure("landing", rate, "changes/s", "aim", PLAIN_AIM, 1.0, how=how, bottleneck=limit)
    files = testbed.count(MERGED, 2 * SIDE_BY_SIDE) // SIDE_BY_SIDE
    records = [_added(codec, file) for file in range(files)]
    records += [_edited(codec, file, line) for line in range(SIDE_BY_SIDE) for file in range(files)]
    processes = ("detector", "projector", "merge")
    rate, limit = _landed(testbed, records, files * (SIDE_BY_SIDE + 1), *processes)
    how = f"{files} files, {SIDE_BY_SIDE} proposals of each on one snapshot; one process each of {processes}"
    yield Figure("landing, merged", rate, "changes/s", "aim", MERGED_AIM, 1.0, how=how, bottleneck=limit)
    visible = sorted(_visible(testbed, codec))
    how = f"{len(visible)} answers one after the other, from the agent's answer to a reader of the workspace"
    yield Figure(
        "answer to visible, p50",
        1e3 * median(visible),
        "ms",
        "aim",
        VISIBLE_AIM,
        1.0,
        at_most=True,
        how=how,
        bottleneck="Kafka acknowledges the result, then the proposal; then the projector folds and stores it",
    )


# Proposals --------------------------------------------------------------------------------------


def _lines(edited: int | None = None) -> bytes:
    """A file in which proposals edit lines far enough from each other for git."""
    lines = [b"    value_%03d = compute(%03d)\n" % (number, number) for number in range(4 * SIDE_BY_SIDE)]
    if edited is not None:
        lines[4 * edited] = b"    value_%03d = improved(%03d)\n" % (4 * edited, 4 * edited)
    return b"".join(lines)


def _proposed(codec: Codec, task_id: str, edit: Edit) -> Keyed:
    terms = Terms(strategies=(Strategy.THREE_WAY,))
    proposed = Proposed(snapshot=0, edits=(edit,), terms=terms, result=Worked(), role="generator")
    return record_of(codec, WORKSPACE, task_id, proposed)


def _added(codec: Codec, file: int) -> Keyed:
    content = _lines()
    edit = Edit(path=path_of(file), base=None, result=Entry(blob=blob_id(content)), content=content)
    return _proposed(codec, f"add/{file}", edit)


def _edited(codec: Codec, file: int, line: int) -> Keyed:
    content = _lines(line)
    base = Entry(blob=blob_id(_lines()))
    # The records before are the workspace's beginning and one addition a file, in their order.
    edit = Edit(
        path=path_of(file), base=base, result=Entry(blob=blob_id(content)), found_at=file + 1, content=content
    )
    return _proposed(codec, f"edit/{file}/{line}", edit)


def _opened(codec: Codec) -> Keyed:
    opened = WorkspaceOpened(repository="/none", ref="main", commit="c0ffee", branch="b", files=())
    return record_of(codec, WORKSPACE, "open", opened)


# Rates ------------------------------------------------------------------------------------------


def _landed(
    testbed: BenchTestbed, records: Sequence[Keyed], expected: int, *processes: str
) -> tuple[float, str]:
    """Changes a second, and what bounds them."""
    with testbed.topics("merge") as topics:
        load.send(testbed.kafka, topics.proposals, [_opened(Codec.create())])
        with children(
            *((run_process, (testbed.kafka, testbed.redis, topics, one)) for one in processes)
        ) as all_:
            rate, used = asyncio.run(_rate(testbed, topics, records, expected, all_))
            each = (f"{name} {1e3 * cpu:.1f} ms" for name, cpu in zip(processes, used, strict=True))
            return rate, f"CPU of each change: {', '.join(each)}"


async def _rate(
    testbed: BenchTestbed,
    topics: Topics,
    records: Sequence[Keyed],
    expected: int,
    processes: Sequence[BaseProcess],
) -> tuple[float, Sequence[float]]:
    """Changes a second, and the seconds of CPU that each took in each process."""

    def used() -> list[float]:
        return [cpu_seconds([one.pid]) for one in processes]

    async with fleet_on(testbed.kafka, testbed.redis, topics) as fleet:
        workspaces = fleet.workspaces()
        await _until(workspaces, 0)
        began = time.monotonic()
        before = used()
        await asyncio.to_thread(load.send, testbed.kafka, topics.proposals, records)
        changes = 0
        moved_at = began
        while changes < expected:
            await asyncio.sleep(0.01)
            check_alive(processes)
            now = await _changes(workspaces)
            if now > changes:
                changes = now
                moved_at = time.monotonic()
            if time.monotonic() > moved_at + STILL_SECONDS:
                raise Wrong(
                    f"{changes} of {expected} proposals have landed, and no more for {STILL_SECONDS} s"
                )
        cpu = [(after - was) / expected for was, after in zip(before, used(), strict=True)]
        return expected / (time.monotonic() - began), cpu


async def _changes(workspaces: Workspaces) -> int:
    """Return the number of changes that can be read, or -1 if the workspace can't."""
    try:
        view = await workspaces.view(WORKSPACE)
    except Unavailable:  # on a busy machine the projector takes long to start
        return -1
    if view is not None:
        return view.changes
    return -1


# Latency ----------------------------------------------------------------------------------------


def _visible(testbed: BenchTestbed, codec: Codec) -> list[float]:
    """Seconds from an agent's answer until its change can be read."""
    answers = testbed.count(ANSWERS, 3)
    log = testbed.directory / "answers"
    with commands(testbed, unique_prefix(), roles_file(4, log=str(log))) as started:
        started.start("detector", "projector", "generator")
        seen = started.ask(partial(_see, testbed, codec, answers))
    answered = [float(line.split()[2]) for line in Path(log).read_text().splitlines()]
    return [at - was for was, at in zip(answered, seen, strict=True)]


async def _see(testbed: BenchTestbed, codec: Codec, answers: int, fleet: Fleet) -> list[float]:
    """Give one task after the other, and note when its change can be read."""
    topics = fleet.topics
    workspaces = fleet.workspaces()
    await asyncio.to_thread(load.send, testbed.kafka, topics.proposals, [_opened(codec)])
    seen: list[float] = []
    tasks = load.tasks(codec, answers, answers, "generator", mark="answer")
    for number, task in enumerate(tasks):
        await asyncio.to_thread(load.send, testbed.kafka, topics.tasks("generator"), [task])
        await _until(workspaces, number + 1)
        seen.append(time.monotonic())
    return seen


async def _until(workspaces: Workspaces, change: int) -> None:
    async with asyncio.timeout(STILL_SECONDS):
        while await _changes(workspaces) < change:  # noqa: ASYNC110 - nobody tells a reader of the end
            await asyncio.sleep(0.001)
