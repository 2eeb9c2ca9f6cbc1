"""Careless agents on real checkouts, and the same agents in plain git worktrees as the oracle.

An agent reads, searches, waits, writes from memory, creates, renames, deletes and restores while others land.
Every line is unique, so that a branch shows whose work it has. The agents are of one of the `KINDS`.
"""

import asyncio
import shlex
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.proposals import AgentSession, Terms, Unmerged
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checkouts.overlay import mount_snapshot
from codeconvoy.workers.checkouts.sandboxed_git import SandboxedGit
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from codeconvoy.workers.coding.rounds.editing import EditRound
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.consumers.detector.answers import merge_task_of
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from tests.support.agents import contexts
from tests.support.samples.git_repos import git, tree_of
from tests.support.worlds.checkout_world import CheckoutWorld, shell

FIRST_TASK = "first task"
FOLLOW_UP = "follow-up"
"""An agent goes on after its work has landed, and remembers the files of its first task."""
KINDS = (FOLLOW_UP, FIRST_TASK)
AGENTS = 4
LINES = 12
MAX_ROUNDS = 12
PATHS = ("a.txt", "d/b.txt", "d/c.txt")
NEW_PATHS = ("new.txt", "d/new.txt")
FILES = {path: "".join(f"{path} line {n}\n" for n in range(LINES)).encode() for path in PATHS}
ACTIONS = (
    *("read", "back_up", "wait", "wait", "search", "edit", "append", "from_memory", "from_memory"),
    *("create", "rename", "delete", "chmod", "restore", "restore", "hand_over"),
)
SESSION = AgentSession(session_id="s", path=".claude/projects/x/s.jsonl", content=b"")
MARKERS = ("<" * 7, "=" * 7, ">" * 7)
KEEP_BOTH = r"find . -name '*~yours' -delete; find . -name '*.txt' | xargs -r sed -i '/^[<=>]\{7\}/d'"
INSIST = r"""for f in $(find . -name '*~yours'); do mv "$f" "${f%~yours}"; done
find . -name '*.txt' | xargs -r sed -i -e '/^=======/,/^>>>>>>>/d' -e '/^<<<<<<</d'"""


def read_files(root):
    return {str(file.relative_to(root)): file.read_text() for file in sorted(root.rglob("*.txt*"))}


def lines_of(contents):
    return {line for content in contents for line in content.splitlines() if line[:7] not in MARKERS}


def writing(path, content):
    return f"mkdir -p $(dirname {path}); printf %s {shlex.quote(content)} > {path}"


@dataclass
class Memory:
    """What an agent holds of one of its two working trees."""

    files: dict
    folder: dict


@dataclass
class Agent:
    name: str
    random: Random
    worktree: Path
    steps: int
    memories: dict = field(default_factory=dict)
    told: str = ""
    """All messages that it has had."""
    lines: int = 0
    turns: int = 0
    last_files: dict = field(default_factory=dict)
    """Its checkout at the end of its last turn."""
    own_lines: set = field(default_factory=set)
    """The lines of its own that it had in its checkout whenever its work landed."""

    def script(self, action, files, shared, memory, random):
        """Return an action as a shell script. `shared` are the files that both working trees have."""
        path = random.choice(sorted(shared) or [""])
        line = f"{self.name} wrote {self.lines}"
        if action == "back_up":
            memory.folder = {name: text for name, text in files.items() if name.startswith("d/")}
        if action == "read" and path:
            memory.files[path] = files[path]
        if action == "from_memory":
            path = random.choice(sorted(memory.files))
            memory.files[path] = edited(memory.files[path], line, random)
            return writing(path, memory.files[path])
        if action == "restore":
            return "; ".join(("rm -rf d", *(writing(*file) for file in memory.folder.items())))
        if action == "create":
            return writing(random.choice(NEW_PATHS), f"{line}\n")
        if not path:
            return ":"
        if action == "edit":
            return writing(path, edited(files[path], line, random))
        return {
            "read": f"cat {path}",
            "search": "grep -r needle --include=*.txt . || :",
            "append": f"echo {line} >> {path}",
            "rename": f"mv {path} {path.removesuffix('.txt')}-{self.name}.txt",
            "delete": f"rm {path}",
            "chmod": f"chmod +x {path}",
        }.get(action, ":")


def edited(text, line, random):
    """Insert a line after one of the base's, put it in that one's place, or delete that one."""
    anchor = f" line {random.randrange(LINES)}"
    how = random.choice(("after", "after", "instead", "delete"))
    rows = []
    for row in text.splitlines():
        rows += (
            {"after": [row, line], "instead": [line], "delete": []}[how] if row.endswith(anchor) else [row]
        )
    return "".join(f"{row}\n" for row in rows)


class ScriptedRun(AgentRun):
    async def _run_turn(self, description, message, news):
        self.has_started = True
        await self.play(self, message, news)
        return Ended(Progress(has_ended=True, summary="NOTHING TO DO"))


class Story:
    """One seeded interleaving of agents. Only one of them moves at a time."""

    def __init__(self, root, seed, overlay_files, more_files=(), kind=FIRST_TASK):
        self.kind = kind
        self.place = CheckoutWorld(root, FILES | dict(more_files))
        self.random = Random(seed)
        self.overlay_files = overlay_files
        self.log = self.place.world.log
        self.repo = root / "repo"
        self.merges = []
        self.log.on_conflict = lambda record, verdict: self.merges.append((record, verdict))
        self.agents = []
        self.landed = []
        self.commits = []
        self.trace = []
        self.turns = {}
        self.waiting = asyncio.Event()
        for name in (f"agent{number}" for number in range(AGENTS)):
            git(self.repo, "worktree", "add", "-q", "-b", name, str(root / name))
            agent = Agent(name, Random(f"{seed} {name}"), root / name, self.random.randrange(2, 8))
            files = read_files(agent.worktree)
            for side in ("ours", "git"):
                agent.memories[side] = Memory(dict(files), {path: files[path] for path in PATHS[1:]})
            self.agents.append(agent)

    async def play(self):
        async with asyncio.TaskGroup() as group:
            for agent in self.agents:
                self.waiting.clear()
                group.create_task(self._do_task(agent))
                await self.waiting.wait()
            while self.turns:
                self.waiting.clear()
                self.turns.pop(self.random.choice(sorted(self.turns))).set()
                await self.waiting.wait()

    async def _let_others_move(self, agent):
        self.turns[agent.name] = turn = asyncio.Event()
        self.waiting.set()
        await turn.wait()

    async def _do_task(self, agent):
        terms = Terms(strategies=(Strategy.THREE_WAY, Strategy.REWORK))
        goal = f"The goal of {agent.name}"
        task = replace(
            contexts.edit().task, workspace="w", path="", task_id=agent.name, goal=goal, terms=terms
        )
        follow_ups = 1 if self.kind == FOLLOW_UP else 0
        for number in range(1, MAX_ROUNDS * (1 + follow_ups)):
            task = replace(task, round=number, work=EditWork())
            with suppress(AgentError):
                answer = await self._propose(task, await self._do_round(agent, task))
                self.trace.append(f"{agent.name}: {answer.kind} {answer.change} {answer.reason}")
                if answer.kind is AnswerKind.LANDED:
                    self._commit_worktree(agent)
                    if not follow_ups:
                        self.landed.append(agent)
                        break
                    follow_ups -= 1
                    agent.steps = agent.random.randrange(2, 8)
                    await self._let_others_move(agent)
        self.waiting.set()

    def _commit_worktree(self, agent):
        shell(agent.worktree, "git add -A; git commit -q --allow-empty -m work")
        self.commits.append(git(agent.worktree, "rev-parse", "HEAD").strip())
        lines = lines_of(agent.last_files.values())
        agent.own_lines |= {line for line in lines if line.startswith(agent.name)}

    async def _do_round(self, agent, task):
        checkouts = self.place.checkouts
        newest = self.log.workspace.changes
        draft = await self.log.draft(task.task_id)
        policy = SandboxPolicy(overlay_files=self.overlay_files)
        async with await open_sandbox(Limits(), policy) as sandbox:
            tree = await checkouts.snapshots.read("w", newest)
            conflicts = {}
            overlay = await mount_snapshot(sandbox, tree, None)
            assert (overlay is not None) == bool(self.overlay_files)
            reader = SandboxedGit(sandbox)
            if draft is None:
                checkout = await checkouts.open("w", sandbox.checkout, newest, overlay, reader)
            else:
                checkout, conflicts = await checkouts.reopen(sandbox.checkout, draft, newest, overlay, reader)
            preset = presets()["claude-code"]
            program = SimpleNamespace(preset=preset, starts_over=False, can_resume=True, subscription=None)
            calls = SimpleNamespace(spent=None)
            run = ScriptedRun(
                program=program,
                task=task,
                sandbox=sandbox,
                checkout=checkout,
                calls=calls,
                activities=AsyncMock(),
                conflicts=conflicts,
            )
            run.conversation.restore(SESSION)
            run.shell = await sandbox.start(["sh"], has_input=True)
            run.statuses = run.shell.lines()
            run.play = lambda *turn: self._take_turn(agent, *turn)
            tools = SimpleNamespace(
                instructions="",
                queued_base=None,
                records=SimpleNamespace(proposal=AsyncMock(return_value=None)),
                workspaces=self.log,
                checkouts=checkouts,
                agent_id=agent.name,
                writer=self.place.world.access.writer,
                redact=PATTERN_REDACTOR,
            )
            ends = asyncio.get_running_loop().time() + 3_600
            try:
                return await EditRound(tools, run, task.work, NO_CHECK).complete_and_store(draft, ends)
            finally:
                await run.shell.kill()

    async def _take_turn(self, agent, run, message, news):
        agent.told += f"{message}\n"
        agent.turns += 1
        self.trace.append(f"{agent.name} is told: {message.rpartition('and why.')[2]}")
        if agent.turns > 1:
            await self._run(agent, run, agent.random.choice((KEEP_BOTH, KEEP_BOTH, INSIST)))
        await self._let_others_move(agent)
        while agent.steps:
            agent.steps -= 1
            action = agent.random.choice(ACTIONS)
            await self._act(agent, run, action)
            if action == "hand_over":
                self.trace.append(f"{agent.name} is handed over")
                raise AgentError("its worker is stopped", retryable=True)
            await self._let_others_move(agent)
            if agent.random.random() < 0.8:
                await news(await run.checkout.collect())
                self.trace.append(f"{agent.name} is on snapshot {run.checkout.snapshot}")
        agent.last_files = read_files(run.checkout.path)

    async def _act(self, agent, run, action):
        files = {"ours": read_files(run.checkout.path), "git": read_files(agent.worktree)}
        shared = files["ours"].keys() & files["git"].keys()
        seed = agent.random.random()
        agent.lines += 1
        ours, in_git = (
            agent.script(action, files[side], shared, agent.memories[side], Random(seed)) for side in files
        )
        await self._run(agent, run, ours)
        shell(agent.worktree, in_git)

    async def _run(self, agent, run, script):
        self.trace.append(f"{agent.name}$ {script!r}")
        await run.shell.write(f"({script}\n) >&2; echo $?\n".encode())
        assert (await anext(run.statuses)).strip() == b"0", run.shell.errors()

    async def _propose(self, task, proposed):
        writer = self.place.world.access.writer
        self.log.add(writer.record(task, proposed))
        while self.merges:
            record, verdict = self.merges.pop()
            merge = merge_task_of(record, verdict)
            try:
                payload = await MergeTasks(self.place.checkouts.files, self.log).execute(merge)
            except AgentError as error:
                payload = Unmerged(merge=merge.work.merge, reason=error.reason)
            self.log.add(replace(record, payload=payload))
        return self.log.workspace.round(task.task_id).answer

    def merge_worktrees(self):
        """Return the lines that git keeps or reports as a conflict, merging in the order of our landings."""
        git(self.repo, "switch", "-q", "-c", "oracle")
        for commit in self.commits:
            shell(self.repo, f"git merge -q --no-commit {commit} || :; git add -A")
            git(self.repo, "commit", "-q", "--allow-empty", "-m", "merge")
        return lines_of(read_files(self.repo).values())

    def find_faults(self):
        """Compare our branch with git's. Only plain git and the agents' messages are consulted."""
        branch = self.place.world.publish().branch
        in_git = self.merge_worktrees()
        if self.log.landed:
            commits = git(self.repo, "rev-list", "--reverse", f"main..{branch}").split()
        else:
            commits = []
        states = [
            lines_of(content.decode() for _, content in tree_of(self.repo, commit).values())
            for commit in ("main", *commits)
        ]
        titles = [git(self.repo, "log", "-1", "--format=%s", commit) for commit in commits]
        authors = [next(agent for agent in self.agents if agent.name in title) for title in titles]
        faults = [f"{agent.name} has not landed" for agent in self.agents if agent not in self.landed]
        for index, author in enumerate(authors):
            before, after = states[index : index + 2]
            for line in before - after:
                is_of_others = " wrote " in line and not line.startswith(author.name)
                if is_of_others and line in in_git and line not in author.told:
                    faults.append(f"{author.name} removed {line!r} unseen")
            for line in (after - before) & states[0] - in_git:
                deleter = max(earlier for earlier in range(index) if line in states[earlier])
                if authors[deleter] is not author and titles[deleter] not in author.told:
                    faults.append(f"{author.name} brought back {line!r} unseen")
        for agent in self.landed:
            faults += [f"{line!r} never landed" for line in agent.own_lines.difference(*states)]
        return faults


NO_CHECK = AgentCheck(SnapshotCommands(None), 1)
