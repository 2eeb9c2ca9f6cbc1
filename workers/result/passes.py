"""What the logs know of the checks that a result has passed. Pure."""

from collections.abc import Iterable, Sequence

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.gate_records import DirectoryCheck, GateSettings
from codeconvoy.schemas.parts.named_checks import ProjectCheck, check_commands, is_same_check
from codeconvoy.schemas.tasks import ImportWork
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView


def has_ever_passed(view: WorkspaceView) -> bool:
    """Return whether a result has passed its check, in this workspace or before its goals were carried."""
    if view.base.gate is None and view.base.check and view.published and view.published.checked_commit:
        return True
    return view.gate.green is not None or view.base.has_passed


def inherits_pass(earlier: WorkspaceView, work: ImportWork) -> bool:
    """Return whether the workspace into which a job carries goals counts as having passed.

    New goals with another check may be meant to make that check pass, step by step.
    """
    return has_ever_passed(earlier) and (work.is_update or is_same_check(work.check, earlier.base.check))


def awaits_verdict(
    view: WorkspaceView, changes: Sequence[Change], work: ImportWork, *, has_check: bool
) -> bool:
    """Return whether a job must run the check on a workspace's earlier goals, even if it changes nothing.

    An update always must. Another job must if these goals have passed, and only commits of the user's branch
    have been merged since. After its own work, each job also checks a head that has passed only with caches.
    """
    if all(change.commit for change in changes):
        return False
    if work.is_update and has_check and not work.is_again:
        return True
    if work.is_again and view.gate.is_warm_at(view.changes):
        return True
    if view.gate.green is None:
        later = changes[-1:] if view.base.has_passed else ()
    else:
        later = changes[view.gate.green :]
    return bool(later) and all(change.commit and change.taken_from != view.base.branch for change in later)


def passed_commits(view: WorkspaceView | None, jobs: Iterable[JobState], spec: JobSpec) -> set[str]:
    """Return the commits of a result branch that have passed the check with the settings of `spec`.

    A job's last check counts, and so does a run from scratch at the gate.
    """
    wanted = conditions_of(spec.check, spec)
    commits = {
        job.published.checked_commit
        for job in jobs
        if job.published and job.spec and conditions_of(job.spec.check, job.spec) == wanted
    }
    if (
        view
        and view.published
        and view.base.gate
        and conditions_of(view.base.check, view.base.gate) == wanted
    ):
        change = view.published.change
        if view.gate.fresh == change and view.gate.is_green_at(change) and view.published.rewritten != change:
            commits.add(view.published.commit)
    return commits - {""}


def conditions_of(check: ProjectCheck, setup: JobSpec | GateSettings | DirectoryCheck) -> object:
    """Return a value that is equal for two checks if a pass of one stands for the other."""
    return check_commands(check), setup.prepare, setup.directory, setup.check_report, setup.services
