"""Reads the failed jobs of a merge request's pipeline on GitLab, and their logs."""

import re
from dataclasses import dataclass

import msgspec

from codeconvoy.schemas.excerpts import last_lines, without_colours
from codeconvoy.workers.git.forge.api import LOG_CHARS, ForgeApi, skipping
from codeconvoy.workers.git.forge.protocol import ForgeCheck

_MAX_DEPTH = 2
"""GitLab's own limit for the nesting of child pipelines."""
_CAUSED_BY_CODE = ("script_failure", "job_execution_timeout", "trace_size_exceeded")
"""The failure reasons that the project's code can cause.

GitLab keeps adding others. `server_timeout_running` is not among them: it means that the runner has stopped
responding.
"""
_TIMESTAMP = re.compile(r"(\n?)^\d{4}-\d\d-\d\dT[\d:.]+Z [0-9a-f]{2}[OE]([ +])", re.MULTILINE)
_SECTION = re.compile(r"section_(?:start|end):\d+:[\w.-]+(?:\[[^\]\n]*\])?\r?")
_SCRIPT_END = re.compile(r"section_end:\d+:(?:step|build)_script")
_VERDICT = re.compile(r"ERROR: Job failed.*")


class PipelineJson(msgspec.Struct):
    """A pipeline in a reply. That of a fork's branch runs in the fork."""

    id: int
    project_id: int
    sha: str
    ref: str = ""
    web_url: str = ""
    yaml_errors: str | None = None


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
    def is_red(self) -> bool:
        return self.status == "failed" and not self.allow_failure


class _Commit(msgspec.Struct):
    parent_ids: list[str]


@dataclass(frozen=True, slots=True)
class PipelineReader:
    """Reads the results of the commit at the tip of a merge request."""

    api: ForgeApi
    commit: str
    skipped: list[str]

    async def failed(self, pipeline: PipelineJson) -> list[ForgeCheck]:
        """List what has failed in a merge request's latest pipeline, unless that is of an older commit."""
        with skipping("jobs of the pipeline", self.skipped):
            if await self._is_current(pipeline):
                return await self._failed_in(pipeline, "", 0)
        return []

    async def _is_current(self, pipeline: PipelineJson) -> bool:
        if pipeline.sha == self.commit or not pipeline.ref.startswith("refs/merge-requests/"):
            return pipeline.sha == self.commit
        # A pipeline for merged results runs on a merge of the branch into its base.
        path = f"/projects/{pipeline.project_id}/repository/commits/{pipeline.sha}"
        return (
            pipeline.ref.endswith("/merge") and self.commit in (await self.api.read(path, _Commit)).parent_ids
        )

    async def _failed_in(self, pipeline: PipelineJson, prefix: str, depth: int) -> list[ForgeCheck]:
        project = f"/projects/{pipeline.project_id}"
        read = self.api.read_pages
        if pipeline.yaml_errors:
            return [ForgeCheck(f"{prefix}pipeline", self.commit, pipeline.web_url, pipeline.yaml_errors)]
        statuses = []
        if depth == 0:
            with skipping("statuses of external CI", self.skipped):
                path = f"{project}/repository/commits/{pipeline.sha}/statuses?pipeline_id={pipeline.id}"
                statuses = await read(path, _Job)
        # These lists leave out the jobs that were retried.
        jobs = await read(f"{project}/pipelines/{pipeline.id}/jobs", _Job)
        triggers = await read(f"{project}/pipelines/{pipeline.id}/bridges", _Job)
        failures = []
        for job in (job for job in jobs if job.is_red):
            if job.failure_reason and job.failure_reason not in _CAUSED_BY_CODE:
                self.skipped.append(f"job {prefix + job.name!r}, which has failed with {job.failure_reason}")
            else:
                failures.append(self._check(job, prefix, f"{project}/jobs/{job.id}/trace"))
        for job in (job for job in triggers if job.is_red):
            child = job.downstream_pipeline
            # The logs of another project are not for this merge request's readers.
            is_own = child is not None and child.project_id == pipeline.project_id and depth < _MAX_DEPTH
            if child and is_own and job.failure_reason != "downstream_pipeline_creation_failed":
                failures += await self._failed_in(child, f"{prefix}{job.name}: ", depth + 1)
            else:
                failures.append(self._check(job, prefix))
        own = {job.name for job in (*jobs, *triggers)}
        # Older servers ignore the filter for the pipeline.
        latest = {
            status.name: status
            for status in sorted(statuses, key=lambda status: status.id)
            if status.name not in own and status.pipeline_id in (None, pipeline.id)
        }
        return failures + [self._check(status, prefix) for status in latest.values() if status.is_red]

    def _check(self, job: _Job, prefix: str, log: str = "") -> ForgeCheck:
        summary = job.description or job.failure_reason or ""
        return ForgeCheck(
            prefix + job.name, self.commit, job.web_url or job.target_url or "", summary, log=log
        )


def script_output(log: str) -> str:
    """Return the end of the script's output in a job's log, and the runner's verdict."""
    log = _TIMESTAMP.sub(lambda match: "" if match[2] == "+" else match[1], log)  # `+` continues a line
    script, *clean_up = _SCRIPT_END.split(log, maxsplit=1)
    text = "\n".join((script.rstrip(), *_VERDICT.findall("".join(clean_up))))
    lines = without_colours(_SECTION.sub("", text)).replace("\r\n", "\n").split("\n")
    return last_lines("\n".join(filter(str.strip, lines)), LOG_CHARS)
