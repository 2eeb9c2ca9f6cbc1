"""A simulated fleet whose jobs go through the real gate. Agents err, and people push.

The check may be flaky, and an outage may fail all of its runs for a while. Each line of a file is a test.
`broken N` fails, and so do `left N` and `right N` if a tree has both, and `migration N` if it is there twice.
`stale N` fails only from scratch, and `wants N` fails without `has N`.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from random import Random

import msgspec

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job_spec import Pipeline, TaskSpec
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import Edit, ProposalRecord, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.roles import CODING_AGENT
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.checks.runs.outcome import Provenance
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.git_worker.workspace_access import PEOPLE, files_after
from codeconvoy.workers.git.contents import changed_since
from codeconvoy.workers.roles.handlers import Handlers
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.tasks.task_handler import Executor
from tests.simulation.fleet import SimulatedFleet
from tests.simulation.loop import SimulationLoop
from tests.simulation.plans import NEW_FILES, WORKSPACE, Plan, plan_of
from tests.simulation.process import SimProcess
from tests.simulation.world import CODEC, Engines
from tests.support.worlds.gate_world import report_of, runner_with

OUTAGE = "outage"
STALE = "stale"


def gated_plan_of(seed: int, *, stormy: bool = False) -> Plan:
    """Return the seed's plan, with goals and a check in place of its jobs' files."""
    plan = plan_of(seed, stormy=stormy)
    random = Random(f"gate {seed}")
    report = "report.xml" if random.random() < 0.4 else ""
    jobs = []
    for job in plan.jobs:
        goals = range(random.randrange(3, 9))
        spec = msgspec.structs.replace(
            job.spec,
            files=(),
            tasks=tuple(TaskSpec(role=random.choice(plan.editors), goal=f"goal {n}") for n in goals),
            pipeline=Pipeline(generate=(), review=(), test=()),
            check="make",
            check_report=report,
            recheck=report and "make again",
            preflight=False,
            task_deadline_seconds=90,
        )
        jobs.append(replace(job, spec=spec))
    return replace(plan, jobs=tuple(jobs))


def failing_tests(contents: Iterable[bytes]) -> frozenset[str]:
    """Return the lines that fail in a tree with these files."""
    lines = Counter(line for content in contents for line in content.decode().splitlines())
    clashing = {line for line in lines if line.startswith("left") and line.replace("left", "right") in lines}
    clashing |= {line for line, count in lines.items() if line.startswith("migration") and count > 1}
    clashing |= {
        line for line in lines if line.startswith("wants") and line.replace("wants", "has") not in lines
    }
    return frozenset(clashing | {line for line in lines if line.startswith(("broken", STALE))})


@dataclass(frozen=True, slots=True)
class SeenRun:
    """A run of the check that has ended, as an observer outside the gate sees it."""

    head: int
    proposals: tuple[int, ...]
    """The offsets of those that were stacked on the head."""
    tree: Mapping[str, Entry]
    begun: float
    ended: float
    failed: frozenset[str]
    is_whole: bool


class SimulatedGatedFleet(SimulatedFleet):
    """The fleet, and all that its checks have seen."""

    check_seconds = 0.0
    """The time that each run of the check takes at least."""
    reads_jobs = False
    """Only a gate that knows its jobs waits for further changes, or lands warm."""

    def __init__(self, plan: Plan, loop: SimulationLoop, engines: Engines) -> None:
        super().__init__(plan, loop, engines)
        self.roles |= {name: replace(self.roles[name], provider=CODING_AGENT) for name in plan.editors}
        self.flakiness = self.random.choice((0.0, 0.0, 0.2))
        self.passed: list[Mapping[str, Entry]] = []
        """The trees on which the whole check has passed."""
        self.runs: list[SeenRun] = []
        random = Random(f"outage {plan.seed}")
        begins = random.random() * 40
        seconds = random.choice((0, 0, 5, 30))
        self.outage = (loop.time() + begins, loop.time() + begins + seconds)
        """Runs that end between these times fail."""

    async def work(self) -> None:
        await asyncio.gather(super().work(), self._push())

    async def _push(self) -> None:
        """Take in commits of people at any moment. Some of them break the check."""
        producer = self.bus.producer("person")
        for number in range(self.random.choice((0, 2, 5))):
            await asyncio.sleep(self.random.random() * 15)
            content = b"broken by a person\n" if self.random.random() < 0.1 else b"pushed\n"
            edit = Edit(
                path=f"pushed{number}", base=None, result=Entry(blob=blob_id(content)), content=content
            )
            pushed = Proposed(snapshot=0, edits=(edit,), commit=edit.path, terms=PEOPLE, result=Worked())
            record = ProposalRecord(
                workspace=WORKSPACE,
                job_id="",
                task_id=edit.path,
                round=1,
                source="git",
                timestamp=0,
                payload=pushed,
            )
            await self.write(producer, [Outgoing(self.topics.proposals, WORKSPACE, CODEC.encode(record))])

    def _executor(self, process: SimProcess, handlers: Handlers) -> Executor:
        if process.kind in self.plan.editors:
            paths = (*self.plan.repository["r0"], *NEW_FILES, "sub", "NEW.txt")
            return StubCoder(handlers.workspaces, self.random, paths, 0.2 if self.plan.seed % 3 == 0 else 0.0)
        executor = super()._executor(process, handlers)
        if process.kind != "runner":
            return executor
        checks = RecordedChecks(StubChecker(self, handlers.workspaces), handlers.writer)
        jobs = handlers.fleet.jobs() if self.reads_jobs else None
        gate = Gate(handlers.files, handlers.records, checks, jobs=jobs)
        return runner_with(gate, handlers.workspaces, executor)


@dataclass(frozen=True, slots=True)
class StubCoder:
    """The `Executor` of an agent that adds a line to a shared file or its own, and may report a gap."""

    workspaces: Workspaces
    random: Random
    paths: tuple[str, ...]
    incomplete_share: float = 0.0

    async def close(self) -> None:
        """See `Executor`."""

    async def execute(self, task: Task) -> Proposed:
        """See `Executor`."""
        random = self.random
        path, read = random.sample(self.paths, 2)
        path = path if random.random() < 0.6 else task.task_id
        seen = await self.workspaces.snapshot(task.workspace, (path,), task.after)
        await asyncio.sleep(random.random() * 3)
        word = random.choices(("fine", "broken", "left", "right"), (6, 1, 1, 1))[0]
        number = random.randrange(2 if word in ("left", "right") else 10**9)
        file = seen.files[path]
        lines = (file.content or b"").splitlines(keepends=True)
        lines.insert(random.randint(0, len(lines)), f"{word} {number}\n".encode())
        content = b"".join(lines)
        edit = Edit(
            path=path,
            base=file.entry,
            result=Entry(blob=blob_id(content)),
            found_at=file.offset,
            content=content,
        )
        is_incomplete = Random(f"{task.task_id} {task.round} {number}").random() < self.incomplete_share
        result = Worked(report=AgentReport(is_incomplete=is_incomplete))
        return Proposed(snapshot=seen.number, edits=(edit,), reads=(read,), terms=task.terms, result=result)


@dataclass(frozen=True, slots=True)
class StubChecker:
    """A `Checker` that reads its tree through the projection."""

    fleet: SimulatedGatedFleet
    workspaces: Workspaces

    async def count_free_runs(self, stack) -> int:
        """See `Checker`."""
        return self.fleet.random.choice((0, 0, 2))

    async def run(self, request: CheckRequest) -> CheckRun:
        """See `Checker`."""
        fleet = self.fleet
        stack = request.stack
        random = self.fleet.random
        changes = await self.workspaces.changes(WORKSPACE, 0, stack.head.changes)
        if len(changes) < stack.head.changes:
            raise Unavailable("projection", "it is being rebuilt", "Wait")
        base = {path: Entry(blob=blob_id(text)) for path, text in fleet.plan.repository["r0"].items()}
        edited = {**files_after(base, changes), **stack.edited(request.prefix)}
        tree = {path: entry for path, entry in edited.items() if entry is not None}
        landed = await self.workspaces.contents(WORKSPACE, list(changed_since({}, changes).values()))
        blobs = {
            **fleet.blobs,
            **stack.blobs,
            **{one.entry.blob: one.content or b"" for one in landed if one.entry},
        }
        clock = asyncio.get_running_loop().time
        begun = clock()
        await asyncio.sleep(fleet.check_seconds + random.random() * 3)
        failed = failing_tests(blobs[entry.blob] for entry in tree.values())
        failed = frozenset(test for test in failed if request.is_fresh or not test.startswith(STALE))
        failed |= {OUTAGE} if fleet.outage[0] <= clock() < fleet.outage[1] else set()
        failed |= {"flaky"} if random.random() < fleet.flakiness else set()
        failed &= frozenset(request.tests or failed)
        lines = {line for entry in tree.values() for line in blobs[entry.blob].decode().splitlines()}
        lines |= {OUTAGE, "flaky"}
        if fleet.plan.seed % 2 and not lines.issuperset(request.tests):  # as pytest does
            return CheckRun(CheckOutcome.FAILED, "not found")
        if not failed and not request.tests:
            fleet.passed.append(tree)
        outcome = CheckOutcome.FAILED if failed else CheckOutcome.PASSED
        settings = stack.head.base.gate
        proposals = tuple(item.entry.proposal for item in stack.items[: request.prefix])
        fleet.runs.append(
            SeenRun(stack.head.changes, proposals, tree, begun, clock(), failed, is_whole=not request.tests)
        )
        report = report_of(failed, lines - failed) if settings and settings.check_report else None
        return CheckRun(
            outcome,
            str(sorted(failed)),
            report,
            arguments={test: test for test in failed},
            seconds=fleet.check_seconds,
            provenance=Provenance(is_fresh=request.is_fresh),
        )
