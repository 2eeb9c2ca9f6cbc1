"""Keeps a branch from the user and from the forge while it contradicts the user's choice of goals."""

from codeconvoy.orchestrator.views.titles import quoted_titles
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.result.ledger import ResultLedger


def check_settled(ledger: ResultLedger, job_id: str) -> None:
    """Refuse a result whose branch does not show the user's latest choice of goals."""
    update = f"convoy update {job_id}"
    if dropped := [change.summary for change in ledger.open_drops]:
        reason = f"it still has {quoted_titles(dropped)}, which you have dropped"
        raise BadInput("result", reason, f"Wait until the drop is checked. If that has ended, run `{update}`")
    if restored := [change.summary for change in ledger.unsettled]:
        raise BadInput("result", f"it still lacks {quoted_titles(restored)}", f"Run `{update}` first")
