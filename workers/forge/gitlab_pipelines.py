"""Reads the jobs of a pipeline on GitLab, and their logs."""

import re
from dataclasses import dataclass, replace

import msgspec

from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.schemas.text.excerpts import last_lines, without_colours
from codeconvoy.workers.forge.api import LOG_CHARS, ForgeApi, ForgeRefusal, skipping
from codeconvoy.workers.forge.protocol import CheckOutput, ForgeCheck

PIPELINE = "pipeline"
"""The name of the check that stands for a whole pipeline."""
_OUTCOMES = {
    "success": CiOutcome.SUCCEEDED,
    "failed": CiOutcome.FAILED,
    "canceled": CiOutcome.CANCELLED,
    "skipped": CiOutcome.SKIPPED,
    "manual": CiOutcome.UNAPPROVED,
}
_STATUS_STATES = {CiOutcome.RUNNING: "pending", CiOutcome.SUCCEEDED: "success", CiOutcome.FAILED: "failed"}
_PRECEDENCE = (
    CiOutcome.RUNNING,
    CiOutcome.UNAPPROVED,
    CiOutcome.FAILED,
    CiOutcome.CANCELLED,
    CiOutcome.SUCCEEDED,
    CiOutcome.SKIPPED,
)
"""A pipeline has the first of these outcomes that one of its jobs has."""
_MAX_DEPTH = 2
"""GitLab's own limit for the nesting of child pipelines."""
_CAUSED_BY_CODE = ("script_failure", "job_execution_timeout", "trace_size_exceeded")
"""The failure reasons that the project's code can cause.

GitLab keeps adding others. `server_timeout_running` is not among them: it means that the runner has stopped
responding.
"""
_OBSTACLES = {"ci_quota_exceeded": "the compute minutes are used up. Add more"}
_TIMESTAMP = re.compile(r"(\n?)^\d{4}-\d\d-\d\dT[\d:.]+Z [0-9a-f]{2}[OE]([ +])", re.MULTILINE)
_SECTION = re.compile(r"section_(?:start|end):\d+:[\w.-]+(?:\[[^\]\n]*\])?\r?")
_SCRIPT_END = re.compile(r"section_end:\d+:(?:step|build)_script")
_VERDICT = re.compile(r"ERROR: Job failed.*")


class PipelineJson(msgspec.Struct):
    """A CI pipeline as GitLab's API returns it. For a fork's branch, `project_id` is the fork's."""

    id: int
    project_id: int
    sha: str
    ref: str = ""
    status: str = ""
    source: str | None = None
    web_url: str = ""
    yaml_errors: str | None = None

    @property
    def is_of_train(self) -> bool:
        return self.ref.startswith("refs/merge-requests/") and self.ref.endswith("/train")


class _Job(msgspec.Struct):
    """A job, a trigger job, or the status that an external CI has reported."""

    id: int
    name: str
    status: str
    allow_failure: bool = False
    failure_reason: str | None = None
    description: str | None = None
    web_url: str | None = None
    target_url: str | None = None
    pipeline_id: int | None = None
    downstream_pipeline: PipelineJson | None = None

    @property
    def is_shown(self) -> bool:
        """Whether the job is listed as a check. One with `allow_failure` is only listed once it has ended."""
        return not self.allow_failure or self.status in ("success", "failed")

    def held(self) -> _Job:
        """Return the job with the status `manual` in place of `created`, since it waits for a manual job."""
        return msgspec.structs.replace(self, status="manual") if self.status == "created" else self


class _Commit(msgspec.Struct):
    parent_ids: list[str]


@dataclass(frozen=True, slots=True)
class PipelineReader:
    """Reads the jobs of a GitLab pipeline, and of its child pipelines, as the CI checks of one commit."""

    api: ForgeApi
    commit: str
    skipped: list[str]

    async def read(self, pipeline: PipelineJson) -> list[ForgeCheck]:
        """List the checks of a pipeline, unless that is of another commit."""
        with skipping("jobs of the pipeline", self.skipped):
            if await self.is_current(pipeline):
                outcome = _OUTCOMES.get(pipeline.status, CiOutcome.RUNNING)
                whole = ForgeCheck(
                    PIPELINE, self.commit, pipeline.web_url, "", outcome=outcome, attempt=str(pipeline.id)
                )
                return await self._with_jobs(whole, pipeline, 0)
        return []

    async def is_current(self, pipeline: PipelineJson) -> bool:
        if pipeline.sha == self.commit or not pipeline.ref.startswith("refs/merge-requests/"):
            return pipeline.sha == self.commit
        # A pipeline for merged results runs on a merge of the branch into its base.
        path = f"/projects/{pipeline.project_id}/repository/commits/{pipeline.sha}"
        return (
            pipeline.ref.endswith("/merge") and self.commit in (await self.api.read(path, _Commit)).parent_ids
        )

    async def _with_jobs(self, whole: ForgeCheck, pipeline: PipelineJson, depth: int) -> list[ForgeCheck]:
        """List a pipeline's jobs, and the check for all of it unless that would repeat a job's failure."""
        if pipeline.yaml_errors:
            return [replace(whole, outcome=CiOutcome.FAILED, summary=pipeline.yaml_errors)]
        jobs = await self._jobs_of(pipeline, f"{whole.name}: " if depth else "", depth)
        of_ci = [job for job in jobs if job.name != STATUS_NAME]
        if of_ci != jobs:  # GitLab counts the retest's status in that of the pipeline
            if not of_ci:
                return jobs
            outcomes = (CiOutcome.SUCCEEDED if job.may_fail else job.outcome for job in of_ci)
            whole = replace(whole, outcome=min(outcomes, key=_PRECEDENCE.index))
        if whole.outcome is not CiOutcome.FAILED or not jobs:
            return [*jobs, whole]
        if any(job.outcome is CiOutcome.FAILED and not job.may_fail for job in jobs):
            return jobs
        # A runner has failed, or the failed job was just retried.
        return [*jobs, replace(whole, outcome=CiOutcome.CANCELLED)]

    async def _jobs_of(self, pipeline: PipelineJson, prefix: str, depth: int) -> list[ForgeCheck]:
        project = f"/projects/{pipeline.project_id}"
        read = self.api.read_pages
        statuses = []
        if depth == 0:
            with skipping("statuses of external CI", self.skipped):
                path = f"{project}/repository/commits/{pipeline.sha}/statuses?pipeline_id={pipeline.id}"
                statuses = await read(path, _Job)
        # These lists leave out the jobs that were retried.
        jobs = await read(f"{project}/pipelines/{pipeline.id}/jobs", _Job)
        triggers = await read(f"{project}/pipelines/{pipeline.id}/bridges", _Job)
        # While the retest's status is pending, a pipeline that waits for a manual job is shown as running.
        states = {job.status for job in (*jobs, *triggers) if job.is_shown}
        if pipeline.status == "manual" or ("manual" in states and states <= {"created", *_OUTCOMES}):
            jobs = [job.held() for job in jobs]
            triggers = [job.held() for job in triggers]
        checks = []
        for job in (job for job in jobs if job.is_shown):
            path = f"{project}/jobs/{job.id}"
            check = replace(self._check(job, prefix), log=f"{path}/trace", rerun=f"{path}/retry")
            if job.status == "failed" and job.failure_reason not in (None, *_CAUSED_BY_CODE):
                check = replace(check, outcome=CiOutcome.CANCELLED)
            checks.append(check)
        for job in (job for job in triggers if not job.allow_failure):
            child = job.downstream_pipeline
            # The logs of another project are not for this merge request's readers.
            is_own = child is not None and child.project_id == pipeline.project_id and depth < _MAX_DEPTH
            if child and is_own and job.failure_reason != "downstream_pipeline_creation_failed":
                checks += await self._with_jobs(self._check(job, prefix), child, depth + 1)
            else:
                checks.append(self._check(job, prefix))
        checks = [replace(check, workflow=str(pipeline.id)) for check in checks]
        own = {job.name for job in (*jobs, *triggers)}
        # Older servers ignore the filter for the pipeline.
        latest = {
            status.name: status
            for status in sorted(statuses, key=lambda status: status.id)
            if status.name not in own and status.pipeline_id in (None, pipeline.id)
        }
        return checks + [self._check(status, prefix) for status in latest.values() if status.is_shown]

    def _check(self, job: _Job, prefix: str) -> ForgeCheck:
        return ForgeCheck(
            prefix + job.name,
            self.commit,
            job.web_url or job.target_url or "",
            job.description or job.failure_reason or "",
            outcome=_OUTCOMES.get(job.status, CiOutcome.RUNNING),
            attempt=str(job.id),
            may_fail=job.allow_failure,
            obstacle=_OBSTACLES.get(job.failure_reason or "", ""),
        )


async def post_status(api: ForgeApi, path: str, status: CommitStatus, **pipeline: object) -> None:
    data = {"name": STATUS_NAME, "state": _STATUS_STATES[status.outcome], "description": status.text}
    try:
        await api.write("POST", path, {**data, **pipeline}, object)
    except ForgeRefusal as refusal:
        if "from :pending" not in refusal.reason:
            raise
        # A pending status can't get a new text, but one that has ended is replaced. This end allows no merge.
        await api.write("POST", path, {**data, **pipeline, "state": "canceled"}, object)
        await api.write("POST", path, {**data, **pipeline}, object)


def script_output(log: str) -> CheckOutput:
    """Return a GitLab job's log, with an excerpt: the end of the script's output, and why the job failed."""
    log = _TIMESTAMP.sub(lambda match: "" if match[2] == "+" else match[1], log)  # `+` continues a line
    script, *clean_up = _SCRIPT_END.split(log, maxsplit=1)
    text = "\n".join((script.rstrip(), *_VERDICT.findall("".join(clean_up))))
    return CheckOutput(last_lines(_plain(text), LOG_CHARS), _plain(log))


def _plain(text: str) -> str:
    lines = without_colours(_SECTION.sub("", text)).replace("\r\n", "\n").split("\n")
    return "\n".join(filter(str.strip, lines))
