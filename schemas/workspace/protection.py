"""Decides which edits a job's `protect` forbids, and which proposals return because they weaken tests."""

from collections.abc import Iterable, Sequence

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.globs import matches, may_match_below

_MAX_NAMED = 10


def protected_paths(globs: Sequence[str], edits: Iterable[tuple[str, Entry | None]]) -> list[str]:
    """Return the edited paths that are protected. Each comes with its new entry.

    A link in the place of a folder would put other files at protected paths, so it counts too.
    """
    return [
        path
        for path, entry in edits
        if matches(globs, path) or (entry and entry.mode is Mode.SYMLINK and may_match_below(globs, path))
    ]


def check_protected(proposed: Proposed) -> None:
    """Refuse a proposal that creates, changes or deletes a protected file. People's commits may.

    Raises:
        BadInput: names the files.
    """
    edits = ((edit.path, edit.result) for edit in proposed.edits if edit.base != edit.result)
    if not proposed.commit and (paths := protected_paths(proposed.terms.protect, edits)):
        reason = f"the job forbids changes of {first_names(paths, _MAX_NAMED)}"
        raise BadInput("protect", reason, "Leave these files as they were")


def silenced_names(proposed: Proposed) -> str:
    """List the ways in which a proposal silences a campaign's finder; empty if it has none."""
    return first_names([str(finding) for finding in _unasked(proposed) if finding.silences], _MAX_NAMED)


def _unasked(proposed: Proposed) -> list[CheckFinding]:
    """Return a proposal's findings. Groundwork may configure the finder, which is only reported."""
    is_groundwork = proposed.terms.quota is not None and proposed.terms.quota.is_groundwork
    return [
        finding for finding in proposed.weakened if not (is_groundwork and finding.kind is FindingKind.FINDER)
    ]


def check_silencing(proposed: Proposed) -> None:
    """Refuse a proposal that silences the finder of a campaign which forbids that.

    Raises:
        BadInput: names the places.
    """
    quota = proposed.terms.quota
    if quota is not None and quota.forbids_silencing and (names := silenced_names(proposed)):
        reason = f"the job forbids hiding problems from the finder: {names}"
        raise BadInput("forbid_silencing", reason, "Undo that, and correct the code instead")


def must_explain(proposed: Proposed) -> bool:
    """Return whether a proposal is sent back once, so that its agent undoes or justifies a suspect edit.

    An edit is suspect if it hides problems from a campaign's finder, or weakens tests after the check has
    failed.
    """
    terms = proposed.terms
    result = proposed.result
    has_agent = proposed.role != PERSON and not (isinstance(result, Worked) and result.reverts)
    early = {(FindingKind.CHECK, path) for path in proposed.early_check_edits}
    is_suspect = any(
        finding.silences or (terms.has_failed_check and (finding.kind, finding.name) not in early)
        for finding in _unasked(proposed)
    )
    return is_suspect and has_agent and not terms.was_questioned
