"""The bounds that a fleet's operator sets for all jobs."""

from collections.abc import Sequence, Sized
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MAX_PRIORITY, JobSpec
from codeconvoy.workers.git.remote.allowed import AllowedPlaces

MAX_QUEUED_JOBS = 10_000
"""The longest queue that an operator can allow. Lists of the open jobs read every queued one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobBounds:
    """An operator's limits on jobs: their repositories, branches and priority, and their number per owner.

    The defaults allow every job.
    """

    places: AllowedPlaces = field(default_factory=AllowedPlaces)
    priority: int = MAX_PRIORITY
    open_jobs: int = 0
    """The most open jobs of one owner, without those that are queued or wait in a group; 0: no limit."""
    queued_jobs: int = 0
    """The most jobs of one owner that wait for room among the open ones; 0: such jobs are refused."""

    def check(self, spec: JobSpec) -> None:
        """Raise `BadInput` if the operator does not allow a job's repository, branch, remote URL or priority.

        A remote that is given by name is not checked here, nor is the branch of a job that names none. Only
        the git worker knows those.
        """
        self.places.check_repository(spec.repository)
        if spec.branch:
            self.places.check_branch(spec.branch)
        if spec.pull_request and ":" in spec.pull_request.remote:  # a remote's name has no colon
            self.places.check_repository(spec.pull_request.remote, "pull_request.remote")
        if spec.purpose.is_continuation:
            return  # its user can't change an inherited priority, so the orchestrator lowers it
        priorities = {f"tasks[{i}].priority": task.priority or 0 for i, task in enumerate(spec.tasks)}
        for name, priority in {"priority": spec.priority, **priorities}.items():
            if priority > self.priority:
                reason = f"CONVOY_MAX_PRIORITY does not allow {priority}"
                raise BadInput(name, reason, f"Give at most {self.priority}")

    def has_room(self, open_jobs: Sized) -> bool:
        """Return whether an owner with these open jobs may start another."""
        return not self.open_jobs or len(open_jobs) < self.open_jobs

    def fitting(self, waiting: Sequence[str], open_jobs: Sized) -> Sequence[str]:
        """Return an owner's first `waiting` jobs, as many as may start beside the `open_jobs`."""
        if not self.open_jobs:
            return waiting
        return waiting[: max(0, self.open_jobs - len(open_jobs))]


UNBOUNDED = JobBounds()
