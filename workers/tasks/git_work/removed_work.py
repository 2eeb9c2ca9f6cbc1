"""Takes applied work that the user has removed out of a workspace whose branch can only grow.

If the user picks a goal and then removes it, their branch shows no difference that a merge could take in. So
a change restores their version of these files. The pending edits that it displaces are then carried.
"""

import asyncio

from msgspec.structs import replace

from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import entry_at
from codeconvoy.workers.result.merges import restoration_id
from codeconvoy.workers.result.observing import ResultBranch, returning_paths
from codeconvoy.workers.tasks.git_work.read_ledger import record_ledger
from codeconvoy.workers.tasks.git_work.result_branch import read_branch
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess, parts_of


async def take_out_removed_work(access: WorkspaceAccess, name: str, source: Source) -> None:
    """Restore files of a workspace that has taken in the commit of `source`.

    Raises:
        Unavailable: the change has not landed.
    """
    view, tip = await read_branch(access, name, source)
    ledger = await record_ledger(access, view, source, tip)
    if not (ledger.seen.has_copies and ledger.applied_paths):
        return
    repo = source.repo
    commit = source.commit
    paths = await asyncio.to_thread(
        lambda: returning_paths(repo, ResultBranch.of(repo, view, tip), commit, ledger.applied_paths)
    )
    files = (await access.workspaces.snapshot(name, paths)).files
    differences = {path: (file.entry, entry_at(repo, commit, path)) for path, file in files.items()}
    lineage = await access.lineage(view, source)
    edits = await access.edits(source, lineage, differences)
    summary = f"Take out work that was removed from {view.base.ref}"
    for number, part in enumerate(filter(None, parts_of(edits)), view.changes):
        proposed = access.proposed(source, lineage, commit, commit, part, view.base.ref)
        proposed = replace(proposed, summary=summary, message=summary)
        if reason := await access.propose(name, restoration_id(name, commit, number), proposed):
            reason = f"work that was removed from {view.base.ref} is still in {view.base.branch}: {reason}"
            raise GitUnavailable("git", reason, "Submit the job again")
