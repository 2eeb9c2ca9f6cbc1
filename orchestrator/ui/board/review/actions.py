"""Handles the forms that save, delete and send review comments.

Each is safe to send twice, and leaves the browser on its page.
"""

from collections import defaultdict

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.review import send_review
from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.ui.board.actions import ActionResult, steer_checked
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.review.pending import PendingComment, PendingComments
from codeconvoy.orchestrator.ui.board.review.placing import quote_of
from codeconvoy.orchestrator.ui.board.urls import result_url
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import check_attachments, without_contents
from codeconvoy.schemas.parts.messages import ReviewComment

MAX_COMMENT_CHARS = 10_000


async def save_comment(visit: Visit, form: Form) -> ActionResult:
    text = form.text("text").strip()
    check_text(text)
    if len(text) > MAX_COMMENT_CHARS:
        reason = f"it has {len(text):,} characters, more than {MAX_COMMENT_CHARS:,}"
        raise BadInput("comment", reason, "Shorten it, or write several")
    goal_id = form.text("goal")
    store = PendingComments(visit)
    edited = next((one for one in store.on([goal_id]) if one.comment.id == form.text("edited")), None)
    earlier = edited.comment.attachments if edited else ()
    kept = (store.load(file) for file in earlier if file.sha256 in form.fields.get("keep", ()))
    uploads = list(dict.fromkeys((*kept, *form.files.get("attach", ()))))
    check_attachments(uploads, "comment")
    comment = ReviewComment(
        text=text,
        path=form.text("path"),
        line=form.number("line"),
        quote=quote_of(form.text("quote")),
        attachments=without_contents(uploads),
    )
    # A second click gives the same id, and the same words in a later review another one.
    comment = replace(comment, id=ids.derived("comment", goal_id, form.number("sent"), str(comment)))
    store.save(PendingComment(goal_id, comment, edited.written_at if edited else now_ms()), uploads)
    if edited and edited.comment.id != comment.id:
        store.delete(edited.comment.id)
    return _done(visit, "")


async def delete_comment(visit: Visit, form: Form) -> ActionResult:
    PendingComments(visit).delete(form.text("comment"))
    return _done(visit, "")


async def send_comments(visit: Visit, form: Form) -> ActionResult:
    store = PendingComments(visit)
    pending = store.on(form.text("goal").split())
    if not pending:
        return _done(visit, "No comment is left to send.")
    review = defaultdict[str, list[ReviewComment]](list)
    for one in pending:
        seen = replace(one.comment, workspace=form.text("workspace"), change=form.number("change"))
        review[one.goal_id].append(seen)
    uploads = [store.load(file) for one in pending for file in one.comment.attachments]
    await steer_checked(visit, lambda steering: send_review(steering.fleet, review, uploads))
    for one in pending:
        store.delete(one.comment.id)
    return _done(visit, f"Sent {counted(len(pending), 'comment')} to {counted(len(review), 'agent')}.")


def _done(visit: Visit, message: str) -> ActionResult:
    return ActionResult(message, result_url(visit.given["job"]))
