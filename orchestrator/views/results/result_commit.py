"""Finds the commit that holds the result of a job, on a branch that later jobs and people may have moved."""

from typing import NamedTuple

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trailers import is_named, named_changes, parse, text_of
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.git.writing.publish import branch_tip


class ResultCommit(NamedTuple):
    commit: str
    notes: tuple[str, ...] = ()
    """Sentences about what people have done to the branch."""


def result_commit(job_changes: JobChanges, source: Source) -> ResultCommit:
    """Return the tip of the result branch, or the job's last commit if later jobs have continued it.

    Raises:
        BadInput: nothing of the job was published, or git has pruned it.
        Unavailable: the repository can't be reached.
    """
    view = job_changes.workspace
    short = job_changes.latest.job_id[:SHORT_ID]
    if view is None or view.published is None or view.published.change < job_changes.own[0].number:
        if not job_changes.latest.ended:  # such as one whose goals go through the gate again
            raise BadInput("job", f"nothing of {short} is on its branch yet", f"Wait: convoy watch {short}")
        raise BadInput("job", f"nothing of {short} is on its branch", f"Try `convoy publish {short}`")
    branch = view.base.branch
    last = min(_last_needed(job_changes), view.published.change)
    tip = branch_tip(source, branch)
    on_branch = _commits_by_change(source, view.name, view.base.commit, tip)
    is_rewritten = tip is not None and not contains(source.repo, tip, view.published.commit)
    if tip is not None and _holds_work(job_changes, source, view.base.commit, tip):
        notes = (f"{branch} was rewritten, and is taken as it is now",) if is_rewritten else ()
        later = (change for change in job_changes.changes[last:] if not change.commit)
        if job_changes.applied is not None:  # only the tip shows how a goal that was applied alone fits in
            later = (change for change in later if change.number not in view.applied)
        if not any(change.number in on_branch for change in later):
            return ResultCommit(tip, notes)
        if earlier := [number for number in on_branch if job_changes.own[0].number <= number <= last]:
            return ResultCommit(on_branch[max(earlier)], notes)
    published = _commits_by_change(source, view.name, view.base.commit, view.published.commit)
    what = f"{branch} was deleted or renamed" if tip is None else f"{branch} no longer holds the job"
    if not (earlier := [number for number in published if number <= last]):
        raise BadInput(
            "job", f"{what}, and its commits are gone", f"Write them again: convoy publish {short}"
        )
    return ResultCommit(
        published[max(earlier)], (f"{what}, so the commits are taken as they were published",)
    )


def _last_needed(job_changes: JobChanges) -> int:
    """Return the number of the last change that a job's result has to include.

    That is the job's own last change or, if later, the last one that was checked and published with it. If
    work up to there was undone afterwards, the result extends to that undo.
    """
    checked = (job.published.change for job in job_changes.jobs if job.published)
    last = max([job_changes.own[-1].number, *checked])
    first_changes = {
        change.job_id: change.number for change in reversed(job_changes.changes) if not change.commit
    }
    for number, job_id in sorted(job_changes.undoes.items()):
        if first_changes.get(job_id, number) <= last:
            last = max(last, number)
    return last


def _commits_by_change(source: Source, workspace: str, base: str, tip: str | None) -> dict[int, str]:
    """Return the newest commit of each change that `tip` contains, also if it was amended or rebased."""
    commits: dict[int, str] = {}
    for commit in walk(source.repo, tip, [base]) if tip and tip in source.repo else ():
        if (named := parse(text_of(commit))) is not None and named.workspace == workspace:
            commits.setdefault(named.change, str(commit.id))
    return commits


def _holds_work(job_changes: JobChanges, source: Source, base: str, tip: str) -> bool:
    """Return whether a branch has work of the job: by a task's id or, after a new message, by a content."""
    own = job_changes.own
    named = named_changes(walk(source.repo, tip, [base]))
    if any(is_named(change.task_id, change.number, named) for change in own):
        return True
    final = {path: after for change in own for path, _, after in change.files}
    changed = changed_files(source.repo, base, tip)
    return any(path in changed and changed[path][1] == after for path, after in final.items())
