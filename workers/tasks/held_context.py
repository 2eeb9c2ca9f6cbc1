"""Shows a held proposal to a model or a program, which has no checkout."""

from msgspec.structs import replace

from codeconvoy.schemas.globs import matches
from codeconvoy.schemas.job.test_paths import test_path_for
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import AddTestsWork, Task, TestWork
from codeconvoy.schemas.votes import HeldProposal
from codeconvoy.workers.agents.contract import Context
from codeconvoy.workers.projection.protocol import SeenFile
from codeconvoy.workers.tasks.held_proposals import HeldProposals


async def held_context(
    proposals: HeldProposals, task: Task, held: HeldProposal, proposed: Proposed
) -> Context:
    """Return the context of a reviewer or a tester. A tester gets the task to write one test file."""
    change, work = await proposals.change_of(task.workspace, proposed), task.work
    globs = work.writes if isinstance(work, AddTestsWork) else ()
    # Agents that know only single files get the one that suits them best: Python code that still exists.
    base, main = min(
        zip(change.before, change.after, strict=True),
        key=lambda pair: (
            pair[1].entry is None,
            matches(globs, pair[1].path),
            not pair[1].path.endswith(".py"),
        ),
        default=(SeenFile(""), SeenFile("")),
    )
    others = {file.path: file for file in change.after}
    if isinstance(work, AddTestsWork):
        others.pop(main.path, None)
        path = test_path_for(main.path, work.test_directory)
        if path not in others:
            version = await proposals.files.version(task.workspace, path, held.snapshot)
            (others[path],) = await proposals.files.fill(task.workspace, [version])
        task = replace(task, path=main.path, work=TestWork(since=held.snapshot, test_path=path))
    return Context(task, main, base, tuple(others.values()), snapshot=held.snapshot, change=change)
