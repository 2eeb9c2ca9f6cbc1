"""Contexts of tasks, as a worker would hand them to an agent."""

from codeconvoy.schemas.events import Entry, Strategy, Tried
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import MergeTry
from codeconvoy.schemas.tasks import EditWork, MergeWork, PlanWork, ReviewWork, Task, TestWork, Work
from codeconvoy.workers.agents.contract import Context, EarlierWork, Intent, Merge
from codeconvoy.workers.agents.model.repo_map.repo_map import RepoMap
from codeconvoy.workers.merge.lines.partial_merge import partial_merge
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.runtime.projection.protocol import SeenFile

BASE = b"def one():\n    return 1\n"


def seen(content: bytes | None = BASE, path: str = "a.py") -> SeenFile:
    """A file of a snapshot."""
    return SeenFile(path, None if content is None else Entry(blob=blob_id(content)), content=content)


def context(
    work: Work,
    *,
    file: SeenFile | None = None,
    base: SeenFile | None = None,
    others: tuple[SeenFile, ...] = (),
    merge: Merge | None = None,
    former: EarlierWork | None = None,
    map: RepoMap | None = None,
    goal: str = "improve it",
    round_: int = 1,
    deadline_seconds: int = 60,
) -> Context:
    """A task on `a.py`, and what its agent is shown."""
    task = Task(
        task_id="t1",
        job_id="j1",
        workspace="w",
        role="r",
        path=file.path if file is not None else "a.py",
        round=round_,
        goal=goal,
        deadline_seconds=deadline_seconds,
        work=work,
    )
    return Context(task, file or seen(), base, others, merge=merge, former=former, map=map)


def edit(**parts: object) -> Context:
    """An edit of `a.py`."""
    return context(EditWork(), **parts)  # type: ignore[arg-type]


def review(**parts: object) -> Context:
    """A review of `a.py`, which did not exist before."""
    return context(ReviewWork(since=0, lens="speed"), **parts)  # type: ignore[arg-type]


def testing(**parts: object) -> Context:
    """Tests of `a.py`, to be written into `t/test_a.py`."""
    return context(TestWork(since=0, test_path="t/test_a.py"), **parts)  # type: ignore[arg-type]


def plan(**parts: object) -> Context:
    """A plan for two files and one role."""
    return context(PlanWork(files=("a.py", "b.py"), roles=("generator",)), **parts)  # type: ignore[arg-type]


def rework(
    now: bytes = b"def uno():\n    return 1\n",
    own: bytes = b"def one():\n    return 11\n",
    *,
    has_landed: bool = False,
    **parts: object,
) -> Context:
    """The second round of an edit of `a.py`, which somebody else has changed since."""
    former = EarlierWork(
        shown={"a.py": seen()},
        made={"a.py": seen(own)},
        has_landed=has_landed,
        moved={"a.py": (Intent("namer", "translates it"),)},
        summary="eleven",
    )
    work = EditWork(feedback=("both changed line 2",))
    return context(work, file=seen(now), former=former, round_=2, **parts)  # type: ignore[arg-type]


MERGE_BASE = b"import os\n\n\ndef one():\n    return 1\n\n\ndef two():\n    return 2\n"
MERGE_SIDES = (
    MERGE_BASE.replace(b"return 1", b"return 1 + 0").replace(b"import os\n", b"import os\nimport re\n"),
    MERGE_BASE.replace(b"return 1", b"return int(1)"),
)
"""Both change the body of `one`; git merges the import by itself."""


def merging(
    base: bytes = MERGE_BASE, sides: tuple[bytes, bytes] = MERGE_SIDES, path: str = "a.py"
) -> Context:
    """A conflict on a file, for a merger."""
    work = MergeWork(
        proposal=7,
        merge=MergeTry(strategy=Strategy.SEMANTIC, number=2),
        files=(path,),
        tried=(Tried(strategy=Strategy.THREE_WAY, reason="both changed line 5"),),
    )
    intents = ((Intent("adder", "adds zero", "add"),), (Intent("typer", "makes an int", "type"),))
    merge = Merge(partial_merge(Sides(base, *sides)), seen(sides[1], path), intents)
    return context(work, file=seen(sides[0], path), base=seen(base, path), merge=merge)
