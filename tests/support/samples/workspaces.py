"""Builds records of the `proposals` log and folds them, for tests."""

from collections.abc import Mapping

from codeconvoy.schemas.events import Consistency, Entry, Mode, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.persistent_map import MapBuilder
from codeconvoy.schemas.proposals import (
    Edit,
    Listed,
    MergeTry,
    ProposalPayload,
    ProposalRecord,
    Proposed,
    Terms,
    WorkspaceOpened,
)
from codeconvoy.schemas.results import Result, Worked
from codeconvoy.schemas.workspace.landing import Verdict, fold
from codeconvoy.schemas.workspace.path_names import Spelling, count_name
from codeconvoy.schemas.workspace.state import Workspace

WORKSPACE = "w"


def entry(content: bytes | None, mode: Mode = Mode.FILE) -> Entry | None:
    if content is None:
        return None
    return Entry(blob=blob_id(content), mode=mode)


def edit(path: str, base: bytes | None, result: bytes | None, mode: Mode = Mode.FILE) -> Edit:
    return Edit(path=path, base=entry(base), result=entry(result, mode), content=result)


def proposed(
    *edits: Edit,
    snapshot: int = 0,
    reads: tuple[str, ...] = (),
    strategies: tuple[Strategy, ...] = (Strategy.THREE_WAY,),
    consistency: Consistency = Consistency.EVENTUAL,
    merge: MergeTry | None = None,
    result: Result = Worked(),
) -> Proposed:
    terms = Terms(consistency=consistency, strategies=strategies)
    return Proposed(snapshot=snapshot, edits=edits, reads=reads, terms=terms, merge=merge, result=result)


def record(payload: ProposalPayload, task: str = "t", round_: int = 1, job: str = "j") -> ProposalRecord:
    return ProposalRecord(
        workspace=WORKSPACE, job_id=job, task_id=task, round=round_, source="s", timestamp=0, payload=payload
    )


class ProposalLog:
    """The log of one workspace, folded record by record."""

    def __init__(self, files: Mapping[str, bytes] | None = None) -> None:
        """Opens the workspace with these files, as a commit holds them."""
        self.records: list[ProposalRecord] = []
        self.verdicts: list[Verdict] = []
        self.workspace = Workspace(name=WORKSPACE)
        listed = tuple(
            Listed(path=path, entry=Entry(blob=blob_id(content))) for path, content in (files or {}).items()
        )
        self.add(
            record(
                WorkspaceOpened(repository="r", ref="main", commit="c", branch="b", files=listed), task="open"
            )
        )

    def add(self, added: ProposalRecord) -> Verdict:
        self.workspace, verdict = fold(self.workspace, added, len(self.records))
        self.records.append(added)
        self.verdicts.append(verdict)
        return verdict

    def propose(self, *edits: Edit, task: str = "t", round_: int = 1, **fields: object) -> Verdict:
        return self.add(record(proposed(*edits, **fields), task=task, round_=round_))  # type: ignore[arg-type]

    @property
    def holds(self) -> dict[str, Entry]:
        """The live files."""
        return {path: file.entry for path, file in self.workspace.files.items() if file.entry is not None}


def names_of(workspace: Workspace) -> set[Spelling]:
    """The names that follow from the files."""
    names = MapBuilder(Workspace(name="").names)
    for path, file in workspace.files.items():
        if file.entry is not None:
            count_name(names, path, 1)
    return {one for found in names.values() for one in found}


def live_names(workspace: Workspace) -> set[Spelling]:
    """The names that files have."""
    return {one for found in workspace.names.values() for one in found if one.files}
