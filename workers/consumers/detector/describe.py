"""Words the debug log's sentences. They have only ids, numbers and paths: other texts may quote a file."""

from codeconvoy.schemas.parts.gate_records import CheckEnded, CheckFailed, Stamp
from codeconvoy.schemas.proposals import FilesClaimed, MergeTry, ProposalPayload, Proposed, Unmerged, Void


def describe_record(payload: ProposalPayload) -> str | None:
    """Return what a record reports, or None if the record is no step of a task's edits."""
    match payload:
        case Proposed(stamp=Stamp(head=head, basis=basis)):
            return f"the gate admits the edits on top of change {head} (check: {basis})"
        case Proposed(merge=MergeTry(strategy=strategy)):
            return f"the strategy {strategy} has merged the edits"
        case Proposed(edits=()):
            return "reported a result without edits"
        case Proposed(edits=edits, snapshot=snapshot):
            return f"proposed edits of {[edit.path for edit in edits]}, made on top of change {snapshot}"
        case Unmerged(merge=merge, paths=paths):
            return f"the strategy {merge.strategy} has left {list(paths)} unmerged"
        case FilesClaimed(paths=paths):
            return f"asked for a claim on {list(paths)}"
        case CheckEnded(head=head, tasks=tasks, outcome=outcome):
            run = "a check that decides no landing" if payload.is_recheck else "the check"
            return f"{run} ran on change {head} plus the edits of the tasks {list(tasks)}: {outcome}"
        case CheckFailed(head=head, is_free=is_free):
            cost = ", which costs no round" if is_free else ""
            return f"the gate rejects the edits on top of change {head}{cost}"
        case Void():
            return "the round is given up"
    return None
