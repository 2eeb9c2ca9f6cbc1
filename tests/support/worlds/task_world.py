"""A workspace in memory with workers around it: tasks are handled as a fleet would, one after the other."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, cast

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.events import Consistency, Entry, Mode, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.campaign_records import Quota
from codeconvoy.schemas.parts.gate_records import GateSettings
from codeconvoy.schemas.proposals import Carried, Edit, ProposalPayload, ProposalRecord, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import MergeWork, Task, Work
from codeconvoy.schemas.workspace.landing import Verdict
from codeconvoy.workers.agents.contract import Agent
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.task_handler import Executor, TaskHandler
from tests.support.fakes.workspaces import JOBS, NAME, PROPOSALS, RESULTS, MemoryWorkspaces
from tests.support.samples.workspaces import ProposalLog

Files = Mapping[str, bytes | None]


class JsonCodec:
    """Reads tasks, whose Avro schema matters to no worker."""

    def decode(self, value: bytes, kind: type[Any]) -> Any:
        return msgspec.json.decode(value, type=kind)


def a_task(work: Work, **fields: object) -> Task:
    """A task on the file `a`."""
    about = {
        "task_id": "t",
        "job_id": "j",
        "workspace": NAME,
        "role": "r",
        "path": "a",
        "round": 1,
        "goal": "",
    }
    return Task(**{**about, "work": work, **fields})  # type: ignore[arg-type]


def task_record(task: Task) -> Record:
    return Record("tasks.r", 0, 0, f"{NAME}:{task.path}", msgspec.json.encode(task))


class TaskWorld:
    """The files of a workspace, people and agents who propose, and a worker that merges."""

    def __init__(
        self, files: Mapping[str, bytes], merger: Agent | None = None, gate: GateSettings | None = None
    ) -> None:
        self.log = MemoryWorkspaces()
        base = ProposalLog(files).records[0]
        self.log.add(
            msgspec.structs.replace(
                base, payload=msgspec.structs.replace(base.payload, gate=gate, follows_folders=True)
            )
        )
        carried = tuple(Carried(path=path, content=text) for path, text in files.items())
        self.log.add(self.record(Proposed(snapshot=0, carried=carried, result=Worked()), "import"))
        self.merges: list[Task] = []
        self.log.on_conflict = self._conflict
        self.files = FileReader(self.log, Path("unused"))
        encode = msgspec.json.encode
        self.writer = ProposalWriter(self.log, self.log, encode, PROPOSALS, RESULTS, JOBS, "r/1", lambda: 0)
        self.merger = MergeTasks(self.files, self.log, merger)

    def record(self, payload: ProposalPayload, task: str, round_: int = 1) -> ProposalRecord:
        return ProposalRecord(
            workspace=NAME, job_id="j", task_id=task, round=round_, source="s", timestamp=0, payload=payload
        )

    def handler(self, executor: Executor) -> TaskHandler:
        """A worker's handler."""
        return TaskHandler(executor, cast(Codec, JsonCodec()), self.log, self.log, self.writer)

    async def handle(self, executor: Executor, task: Task) -> Sequence[Outgoing]:
        """Handle a task, and write what comes of it, as the pool engine does."""
        outputs = await self.handler(executor).handle(task_record(task))
        await self.log.write(outputs)
        return outputs

    @property
    def snapshot(self) -> int:
        return self.log.workspace.changes

    def propose(
        self,
        files: Files,
        task: str,
        snapshot: int | None = None,
        modes: Mapping[str, Mode] | None = None,
        strategies: tuple[Strategy, ...] = (Strategy.THREE_WAY,),
        *,
        consistency: Consistency = Consistency.EVENTUAL,
        is_gated: bool = False,
        may_be_slow: bool = False,
        quota: Quota | None = None,
        was_questioned: bool = False,
        earlier_check_seconds: float | None = None,
        together: str = "",
        **fields: object,
    ) -> Verdict:
        """Propose new contents, made on a snapshot (by default the newest)."""
        at = self.snapshot if snapshot is None else snapshot
        edits = tuple(self._edit(path, text, at, modes or {}) for path, text in files.items())
        made = Proposed(
            snapshot=at,
            edits=edits,
            terms=Terms(
                strategies=strategies,
                consistency=consistency,
                is_gated=is_gated,
                may_be_slow=may_be_slow,
                quota=quota,
                was_questioned=was_questioned,
                earlier_check_seconds=earlier_check_seconds,
                together=together,
            ),
            result=Worked(),
            role="r",
            **fields,  # type: ignore[arg-type]
        )
        return self.log.add(self.record(made, task))

    def _edit(self, path: str, text: bytes | None, at: int, modes: Mapping[str, Mode]) -> Edit:
        before = [one for one in self.log.held.get(path, []) if one.change <= at][-1:]
        base, offset = (before[0].entry, before[0].offset) if before else (None, -1)
        mode = modes.get(path, base.mode if base else Mode.FILE)
        return Edit(path=path, base=base, result=_entry(text, mode), found_at=offset, content=text)

    def _conflict(self, record: ProposalRecord, verdict: Verdict) -> None:
        """Send a task to merge, as the detector does."""
        conflict = verdict.conflict
        assert conflict is not None
        work = MergeWork(
            proposal=conflict.proposal, merge=conflict.merge, files=conflict.files, tried=conflict.tried
        )
        self.merges.append(
            a_task(
                work,
                task_id=record.task_id,
                round=record.round,
                role="merge",
                path=conflict.files[0],
                terms=conflict.terms,
            )
        )

    def merge(self) -> None:
        """Do all merge tasks."""
        while self.merges:
            asyncio.run(self.handle(self.merger, self.merges.pop(0)))

    def answer(self, task: str) -> Answer:
        """What became of a task."""
        answer = self.log.workspace.round(task).answer
        assert answer is not None
        return answer

    def holds(self) -> dict[str, bytes]:
        """The live files."""
        now = {path: versions[-1] for path, versions in self.log.held.items()}
        found = {path: self.log.content(file) for path, file in now.items() if file.entry is not None}
        return {path: content for path, content in found.items() if content is not None}


def _entry(content: bytes | None, mode: Mode = Mode.FILE) -> Entry | None:
    if content is None:
        return None
    return Entry(blob=blob_id(content), mode=mode)
