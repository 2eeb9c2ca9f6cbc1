"""One job at the real gate, on a virtual clock, judged by an oracle that knows the truth about each tree."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from types import SimpleNamespace

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.job.state import RUNNER_ROLE, TaskStatus
from codeconvoy.schemas.job.state_parts.features import Following, Switches
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.parts.gate_records import CheckFailed, GateConfigured, GateSettings
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.proposals import Edit, FilesClaimed, FilesReleased, Proposed, Terms, Void
from codeconvoy.schemas.results import Checked, Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checks.time_limits import PATIENCE_SECONDS
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from tests.simulation.gate_project import (
    LIMIT_SECONDS,
    Outage,
    Project,
    Trait,
    Tree,
    failing_tests,
    faults_of,
    next_number,
)
from tests.support.fakes.workspaces import NAME
from tests.support.worlds.gate_world import GateWorld
from tests.support.worlds.task_world import a_task

LAST_ROUND = 9
REPAIR_SHARE = 0.3
"""The time in which an agent answers the gate, as a share of a run."""
_TRAITS = dict.fromkeys(Trait, 1) | {Trait.SOUND: 12, Trait.BROKEN: 4, Trait.NUMBERED: 0}


@dataclass(frozen=True, slots=True)
class Goal:
    """An agent, which proposes these versions of its file one by one, and then repeats the last."""

    path: str
    ends_at: float
    versions: Sequence[Trait]
    checks: tuple[float, float] = (0, 0)
    """The start and the end of its check after a turn."""
    corrected_at: float = math.inf
    """When the user sends it a message."""


class GateJob(GateWorld):
    """`problems` has what the oracle has found, and `verdicts` counts the whole runs from scratch."""

    def __init__(
        self, project: Project, base: Tree, goals: Sequence[Goal], width: int = 1, lives: Sequence[float] = ()
    ) -> None:
        """The runner is killed after each of its `lives`, in seconds, and the next one remembers nothing."""
        super().__init__(base, width=width)
        self.project = project
        self.goals = goals
        self.spec = JobSpec(repository="")
        self.problems: list[str] = []
        self.verdicts = 0
        self.lost_rounds: list[str] = []
        self.shown_early: list[str] = []
        self.answered_at: dict[str, list[float]] = {goal.path: [] for goal in goals}
        self.has_ended = False
        self._base = base
        self._earlier_heads: list[Tree] = []
        self._failed_trees: list[Tree] = []
        self._tree = dict(base)
        self._working = {goal.path for goal in goals}
        self._queued: dict[str, bytes] = {}
        self._answers: dict[str, asyncio.Future[Answer]] = {}
        self._grants: dict[str, asyncio.Event] = {}
        self._work = asyncio.Queue()
        self._lives = lives
        checks = RecordedChecks(self, self.writer)
        self._new_gate = partial(
            Gate, self.files, self.log, checks, jobs=self, are_checking=self._are_checking
        )
        self.gate = self._new_gate()
        recheck = "recheck" if project.has_recheck else ""
        settings = GateSettings(seconds=LIMIT_SECONDS, recheck=recheck, fresh_check=True)
        self.log.add(self.record(GateConfigured(settings=settings), ""))
        self._fold = self.log.add
        self.log.add = self._observe

    def on_local_branch(self) -> GateJob:
        """Let batches land warm, which those of a repository at a URL never do."""
        base = replace(self.log.workspace.base, identity=BranchIdentity(main_worktree="/sim"))
        self.log.workspace = replace(self.log.workspace, base=base)
        return self

    def play(self) -> GateJob:
        self.loop.run_until_complete(self._play())
        self.problems += self.loop.errors
        return self

    async def _play(self) -> None:
        is_red = bool(faults_of(self._tree))
        seconds = self.project.seconds
        preflight = Checked(passed=not is_red, executed=True, exit_code=int(is_red), scratch_seconds=seconds)
        self._preflight = replace(preflight, is_red=is_red, durations={"": seconds * self.project.warm_share})
        await self.gate.record_preflight(await self.log.view(NAME), self._preflight)
        async with asyncio.TaskGroup() as group:
            runner = group.create_task(self._run_runners())
            await asyncio.gather(*map(self._work_on, self.goals))
            runner.cancel()
        await self.gate.close()

    async def _run_runners(self) -> None:
        for seconds in self._lives:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._serve()
            await self.gate.close()
            self.gate = self._new_gate()
            for entry in self.state.queue:  # their tasks are delivered again
                self._work.put_nowait(entry.proposal)
        await self._serve()

    async def _serve(self) -> None:
        while True:
            await self.gate.serve(NAME, await self._work.get())

    async def _work_on(self, goal: Goal) -> None:
        await self._play_rounds(goal)
        self.log.add(self.record(FilesReleased(), goal.path, LAST_ROUND + 1))

    async def _play_rounds(self, goal: Goal) -> None:
        await asyncio.sleep(goal.ends_at)
        terms = Terms(is_gated=True)
        seen = self._base
        for round_ in range(1, LAST_ROUND + 1):
            answer = await self._propose(goal, round_, terms, seen)
            if answer.contested:
                await self._wait_for_claim(goal, round_ + 1, answer)
            seen = dict(self._tree)
            if answer.kind is AnswerKind.LANDED or answer.is_head_red:
                return
            terms = replace(terms, may_be_slow=terms.may_be_slow or answer.is_overdue)
            await asyncio.sleep(REPAIR_SHARE * self.project.seconds)
        if not (self.project.flakiness or self._is_unknowable()):
            self.problems.append(f"{goal.path} never lands")

    async def _wait_for_claim(self, goal: Goal, round_: int, answer: Answer) -> None:
        self._working.discard(goal.path)
        self._grants[goal.path] = asyncio.Event()
        self.log.add(self.record(FilesClaimed(paths=answer.contested), goal.path, round_))
        await self._grants[goal.path].wait()
        self._working.add(goal.path)

    def _is_unknowable(self) -> bool:
        """Before any pass, an outage of all tests looks like a red base, which each new test makes worse."""
        return self.project.outage is Outage.ALL_TESTS and self.state.green is None

    async def _propose(self, goal: Goal, round_: int, terms: Terms, seen: Tree) -> Answer:
        path = goal.path
        trait = goal.versions[min(round_, len(goal.versions)) - 1]
        # A corrected change that still hangs is another change.
        extra = (f"{path} {round_}",) if trait is Trait.HANGS and goal.versions[1] is trait else ()
        content = next_number(seen) if trait is Trait.NUMBERED else trait
        edits: list[Edit] = [self._edit(name, bytes(content), self.snapshot, {}) for name in (path, *extra)]
        worked = Worked(delivered=len(self._messages_for(goal)))
        proposed = Proposed(snapshot=self.snapshot, began=0, edits=tuple(edits), terms=terms, result=worked)
        self._queued[path] = content
        self._answers[path] = self.loop.create_future()
        self._working.discard(path)
        self.log.add(self.record(proposed, path, round_))
        self._work.put_nowait(self.state.queue[-1].proposal)
        if math.inf > goal.corrected_at > self.loop.time():
            self.loop.call_at(goal.corrected_at, self._withdraw, path, round_)
        answer = await self._answers[path]
        if answer.kind is AnswerKind.LANDED and self.loop.time() > goal.corrected_at and not worked.delivered:
            self.problems.append(f"{path} has landed without its correction")
        return answer

    def _withdraw(self, path: str, round_: int) -> None:
        """Do what a job does if a message comes. The void of a round that is over has no effect."""
        self.log.add(self.record(Void(reason="a message"), path, round_))

    async def _are_checking(self, paths: Sequence[str]) -> bool:
        spans = (goal.checks for goal in self.goals if goal.path in paths)
        return all(start <= self.loop.time() < end for start, end in spans)

    def _messages_for(self, goal: Goal) -> list[UserMessage]:
        return [UserMessage(number=1, text="Not so")] if goal.corrected_at <= self.loop.time() else []

    async def job(self, job_id: str) -> SimpleNamespace:
        """See `Jobs`."""
        statuses = dict.fromkeys((entry.task_id for entry in self.state.queue), TaskStatus.QUEUED)
        statuses |= dict.fromkeys(self._working, TaskStatus.DISPATCHED)
        tasks = {
            goal.path: SimpleNamespace(
                status=statuses[goal.path],
                task=a_task(EditWork(messages=tuple(self._messages_for(goal)))),
                waits_for_set=False,
            )
            for goal in self.goals
            if goal.path in statuses
        }
        preflight = SimpleNamespace(status=TaskStatus.DONE, result=self._preflight)
        tasks[ids.task_id(job_id, "preflight", RUNNER_ROLE, "")] = preflight
        spec = self.spec
        switches = Switches(follows_ref=True, has_fresh_check=True)
        return SimpleNamespace(
            job_id=job_id,
            spec=spec,
            purpose=spec.purpose,
            tasks=tasks,
            following=Following(),
            switches=switches,
        )

    async def _check(self, request: CheckRequest) -> CheckRun:
        stacked = (item.entry.task_id for item in request.stack.items[: request.prefix])
        tree = self._tree | {path: self._queued[path] for path in stacked}
        run = self.project.run(tree, request, self.loop.time())
        self.verdicts += request.is_fresh and not request.tests
        self.requests.append(request)
        began = self.loop.time()
        await asyncio.sleep(max(run.seconds, 0.1))
        if not run.has_passed:
            self._failed_trees.append(tree)
        waiting = (entry for entry in self.state.queue if entry.since / 1000 <= began)
        is_holding_up = any(self._queued[entry.task_id] is Trait.SOUND for entry in waiting)
        if run.seconds >= LIMIT_SECONDS and is_holding_up:
            self.problems.append("a hang has held up a sound change")
        return run

    def _observe(self, record):
        was_green = self.state.green is not None
        verdict = self._fold(record)
        for claim in verdict.claims:
            self._grants[claim.task_id].set()
        if verdict.answer is None or verdict.is_repeat:
            return verdict
        payload = record.payload
        path = record.task_id
        if isinstance(payload, CheckFailed):
            self._judge_rejection(path, payload)
            if not payload.is_head_red:
                self._working.add(path)
        elif isinstance(payload, Void):
            self._working.add(path)
        else:
            if payload.stamp.position == 1:
                self._before_batch = (dict(self._tree), was_green)
            self._earlier_heads.append(dict(self._tree))
            self._tree[path] = self._queued[path]
            if payload.stamp.position == payload.stamp.size:
                self._judge_batch(*self._before_batch)
        self.answered_at[path].append(self.loop.time())
        self._answers[path].set_result(verdict.answer)
        return verdict

    def _judge_batch(self, before: Tree, was_green: bool) -> None:
        project = self.project
        faults = faults_of(self._tree)
        if self.state.is_warm_at(self.snapshot):  # the job's last run finds these
            faults = frozenset(path for path in faults if self._tree[path] is not Trait.STALE_PASS)
        new = faults - faults_of(before)
        if faults and self.state.green == self.snapshot:
            self.problems.append(f"{sorted(faults)} are published")
        if new and was_green:
            self.problems.append(f"{sorted(new)} have landed after a pass")
        if any(self._tree[path] in (Trait.UNINSTALLABLE, Trait.HANGS) for path in new):
            self.problems.append(f"{sorted(new)} have landed, and can't be checked")
        if project.outage or project.flakiness:  # these can make a red base look worse than it is
            return
        red_commands = set(map(project.command_of, failing_tests(before)))
        broken = (failing_tests(self._tree) - failing_tests(before)) & (faults | {"base"})
        if any(project.has_report or project.command_of(test) not in red_commands for test in broken):
            self.problems.append(f"{sorted(new)} have broken what passed on a red base")

    def _judge_rejection(self, path: str, failed: CheckFailed) -> None:
        project = self.project
        if failed.is_head_red:
            self.has_ended = True
            if project.outage_seconds < PATIENCE_SECONDS and not (faults_of(self._tree) or project.flakiness):
                self.problems.append("the job has ended, although its head passes")
        elif failed.is_early:
            self._judge_early_failure(path, failed)
        elif not failed.is_free:
            self.lost_rounds.append(path)
            is_guilty = faults_of(self._tree | {path: self._queued[path]}) - faults_of(self._tree)
            if not (is_guilty or project.flakiness or self._is_unknowable()):
                self.problems.append(f"{path} is blamed, and breaks nothing")

    def _judge_early_failure(self, path: str, failed: CheckFailed) -> None:
        self.shown_early.append(path)
        heads = [*self._earlier_heads, self._tree]
        if not any(head | {path: self._queued[path]} in self._failed_trees for head in heads):
            self.problems.append(f"{path} is sent back, and no run points to it")
        if not failed.is_free:
            self.problems.append(f"{path} loses a round without proof")
        if self.state.flaky:
            self.problems.append(f"{path} is sent back early, although the check is flaky")
        if self.shown_early.count(path) > 1 + len(self._lives):
            self.problems.append(f"{path} is sent back early too often")


def troubled_job(seed: int) -> GateJob:
    """Return a small job with any mixture of troubles."""
    random = Random(seed)
    has_report = random.random() < 0.6
    outage = random.choice((None, None, None, *Outage))
    project = Project(
        random,
        has_report=has_report,
        has_recheck=has_report and random.random() < 0.7,
        has_named_commands=random.random() < 0.4,
        seconds=random.choice((1, 6)),
        warm_share=random.choice((0.1, 0.1, 1)),
        flakiness=random.choice((0, 0, 0, 0.15)),
        outage=outage,
        outage_begins=random.random() * 20,
        outage_seconds=random.choice((1, 4, 15, 60, 400)) if outage else 0,
        installs_from_web=random.random() < 0.7,
    )
    failing = [f"old{number}" for number in range(random.choice((0, 0, 0, 1, 3)))]
    base: Mapping[str, bytes] = {"base": Trait.SOUND} | dict.fromkeys(failing, Trait.BROKEN)
    goals = [Goal(path, random.random() * 15, [Trait.SOUND]) for path in failing]
    for number, trait in enumerate(random.choices([*_TRAITS], _TRAITS.values(), k=random.randint(1, 7))):
        versions = [trait] * random.choice((1, 1, 2))
        is_innocent = not faults_of({"": trait}) and trait not in (Trait.LEFT, Trait.RIGHT)
        ends_at = random.choice((0, random.random() * 15))
        goals.append(Goal(f"new{number}", ends_at, versions if is_innocent else [*versions, Trait.SOUND]))
    lives = [random.random() * random.choice((10, 200)) for _ in range(random.choice((0, 0, 1, 3)))]
    width = random.choice((1, 1, 3))
    # An outage of all tests on a red base uses up the tries of which a clash needs one: see `_is_unknowable`.
    if seed % 4 == 0 and not (failing and outage is Outage.ALL_TESTS):
        for number in range(random.randint(2, 4)):
            corrected_at = random.choice((math.inf, random.random() * 40))
            ends_at = random.random() * 15
            goals.append(Goal(f"migrations/{number}", ends_at, [Trait.NUMBERED], corrected_at=corrected_at))
    return GateJob(project, base, goals, width, lives)


def large_job(seed: int, red: int, **settings: object) -> GateJob:
    """Return thirty goals whose agents take up to five runs of the check, as in `make bench`."""
    random = Random(seed)
    project = Project(random, **settings)
    broken = random.sample(range(30), red)
    goals = [
        Goal(
            f"new{number}",
            random.random() * 5 * project.seconds,
            [Trait.BROKEN, Trait.SOUND] if number in broken else [Trait.SOUND],
        )
        for number in range(30)
    ]
    return GateJob(project, {"base": Trait.SOUND}, goals)
