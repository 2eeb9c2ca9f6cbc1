"""The entries in Redis' index of jobs by which the jobs of a pull request are found.

~p:WORKSPACE JOB        the job has worked for the workspace's pull request; holds its `PullJob`
~o:WORKSPACE JOB        as far as the job knows, that pull request is still open
"""

import msgspec

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.pull_request.record import PullJob, pull_job_of
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.projection.job_index import END
from codeconvoy.workers.runtime.store.partition_state import INDEX

OPEN_PULL = f"{INDEX}o:"


def by_pull_request(workspace: str) -> str:
    return f"{INDEX}p:{workspace}{END}"


def pull_job_in(raw: bytes) -> PullJob:
    return decoding.from_msgpack(raw, type=PullJob)


def workspace_of(open_pull_entry: str) -> str:
    return open_pull_entry.removeprefix(OPEN_PULL).partition(END)[0]


def list_entries(job: JobState) -> dict[str, bytes]:
    if (part := pull_job_of(job)) is None:
        return {}
    entries = {by_pull_request(part.workspace) + job.job_id: msgspec.msgpack.encode(part)}
    if part.needs_polls:
        entries[OPEN_PULL + part.workspace + END + job.job_id] = b""
    return entries
