"""Refuses proposals that are invalid in any workspace, because of their paths, sizes or contents."""

import posixpath

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import MAX_EDITS, MAX_PROPOSAL_BYTES, Edit, Proposed
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.text.paths import normalise
from codeconvoy.schemas.workspace.path_names import name_keys
from codeconvoy.schemas.workspace.state import Workspace


def check_proposal(proposed: Proposed, workspace: Workspace) -> None:
    """Check sizes, paths and contents of a proposal.

    Raises:
        BadInput: names the field, the reason and the remedy.
    """
    if isinstance(proposed.result, Imported) and proposed.result.choice is not None and not proposed.edits:
        return  # the choice may be another workspace, and this one never be opened
    if workspace.base is None or workspace.base.missing:
        raise BadInput("workspace", f"{workspace.name!a} is not open yet", "Import its repository first")
    if not 0 <= proposed.snapshot <= workspace.changes:
        reason = f"there is no change {proposed.snapshot}; the last one is {workspace.changes}"
        raise BadInput("snapshot", reason, "Name the snapshot that the edits were made on")
    if not proposed.commit:
        _check_size(proposed)
    paths = [edit.path for edit in proposed.edits]
    if len(set(paths)) < len(paths):
        twice = next(path for path in paths if paths.count(path) > 1)
        raise BadInput("edits", f"{twice!a} is edited twice", "Make one edit of both")
    if workspace.base.extends is not None and not all(map(workspace.names.get, name_keys(paths))):
        reason = "their paths in the base tree were not listed first"
        raise BadInput("edits", reason, "Run the same version in all processes, and retry the job")
    for edit in proposed.edits:
        _check_edit(edit, proposed, workspace)


def _check_size(proposed: Proposed) -> None:
    if len(proposed.edits) > MAX_EDITS:
        reason = f"{len(proposed.edits)} files, the limit is {MAX_EDITS}"
        raise BadInput("edits", reason, "Propose fewer files at a time, or commit them to the ref with git")
    size = sum(len(edit.content or b"") for edit in proposed.edits)
    if size > MAX_PROPOSAL_BYTES:
        reason = f"{size} bytes, the limit is {MAX_PROPOSAL_BYTES}"
        raise BadInput("edits", reason, "Leave out generated files, or commit them to the ref with git")


def _check_edit(edit: Edit, proposed: Proposed, workspace: Workspace) -> None:
    base = edit.base
    result = edit.result
    content = edit.content
    for side in (base, result):
        if side is not None and side.mode is Mode.SUBMODULE and not proposed.commit:
            raise BadInput(edit.path, "it is a submodule", "Commit the submodule's new version with git")
    if result is not None:
        if base is None:
            _check_path(edit.path)
        if content is not None and blob_id(content) != result.blob:
            raise BadInput(edit.path, f"its content is not {result.blob}", "Hash the bytes as git does")
        if content is None and not proposed.commit and (base is None or base.blob != result.blob):
            raise BadInput(edit.path, "its content is missing", "Send the whole file")
        if content is not None and result.mode is Mode.SYMLINK:
            _check_target(edit.path, content)
    if proposed.commit or proposed.is_stacked or proposed.stacked_on:
        return  # what its parents or the queued proposals hold need not be any snapshot
    file = workspace.file(edit.path)
    if file.change <= proposed.snapshot and file.entry not in (base, result):
        reason = f"in snapshot {proposed.snapshot} it did not hold what the edit was made on"
        raise BadInput(edit.path, reason, "State what was found in the snapshot")


def _check_path(path: str) -> None:
    if normalise(path) != path:
        raise BadInput("path", f"{path!a} is not normalised", f"Write {normalise(path)!a}")


def _check_target(path: str, target: bytes) -> None:
    to = target.decode("utf-8", "surrogateescape")
    reached = posixpath.normpath(posixpath.join(posixpath.dirname(path), to))
    if to.startswith("/") or reached == ".." or reached.startswith("../") or reached.split("/")[0] == ".git":
        raise BadInput(path, "the link leads out of the repository", "Link to a file inside it")
