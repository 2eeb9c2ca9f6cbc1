"""The Python client: hands work to a fleet, follows it, and reads its result.

`asynchronous` has the client, and `synchronous` its blocking form. The front ends share its parts: `options`
makes a job, `control` provides a fleet for it, and `steering` and `groups` act on existing jobs.
"""

from codeconvoy.orchestrator.client.asynchronous import AsyncClient
from codeconvoy.orchestrator.client.synchronous import Client
from codeconvoy.orchestrator.views.jobs.job_report import GoalReport, JobEvent, JobReport, OpenQuestion
from codeconvoy.orchestrator.views.jobs.public_states import GoalState
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import NextStep, StepKind
from codeconvoy.schemas.options.table import JobOptions

__all__ = [
    "AsyncClient",
    "BadInput",
    "Client",
    "ConvoyError",
    "GoalReport",
    "GoalState",
    "JobDiff",
    "JobEvent",
    "JobOptions",
    "JobReport",
    "JobStatus",
    "NextStep",
    "OpenQuestion",
    "StepKind",
    "Unavailable",
]
