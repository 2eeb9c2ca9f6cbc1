"""The result of a retry, a message or a rule: the job in which the work goes on."""

from dataclasses import dataclass

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job_spec import JobSpec


@dataclass(frozen=True, slots=True)
class Continuation:
    """The outcome of a retry, a message or an update: the job in which the work goes on.

    That is an existing job, or the new job `successor`. The client submits the successor, and provides
    workers.
    """

    job: JobState
    """The job that had the work last, as it was before."""
    state: TaskState | None = None
    """The task, as it was before; None if the whole job was meant."""
    successor: JobSpec | None = None
    """The new job that does the rest, if `job` takes no more work."""
    taken_by: str = ""
    """The id of the job that has accepted the work. It is a new one if `job` has ended meanwhile."""
    is_ending: bool = False
    """Nothing was done, since `job` is ending."""
    is_repeated: bool = False
    """The task had this message already, so nothing was sent."""
    is_restored: bool = False
    """The task's goal was dropped, and only its finished changes come back: its agent does not go on."""

    @property
    def job_id(self) -> str:
        """The id of the job in which the work goes on. Submit any `successor` first."""
        return self.taken_by or self.job.job_id

    @property
    def next_job(self) -> tuple[JobSpec, str]:
        """The spec and the id of the job that needs workers. The id is empty for an unsubmitted job."""
        assert self.job.spec is not None, "only an accepted job is continued"
        if self.successor is None:
            return self.job.spec, self.job_id
        return self.successor, ""

    @property
    def receipt(self) -> str:
        """The sentence that confirms to the user that their message to the task's agent is pending."""
        if self.state is not None and self.state.status is TaskStatus.QUEUED:
            return "The message is pending. The goal leaves the queue for it, unless it has just passed."
        return "The message is pending until the agent has read it."

    @property
    def is_in_new_job(self) -> bool:
        return self.successor is not None or self.job_id != self.job.job_id
