"""Reads the CI results of a commit on GitHub: commit statuses, check runs, and the jobs of Actions."""

import re
from collections.abc import Container, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

import msgspec

from codeconvoy.schemas.excerpts import last_lines, without_colours
from codeconvoy.workers.git.forge.api import LOG_CHARS, ForgeApi, skipping
from codeconvoy.workers.git.forge.protocol import ForgeCheck

_ACTIONS = "github-actions"
_FAILED = ("failure", "timed_out")
_CANCELLED = "cancelled"
_RED = (*_FAILED, _CANCELLED)
_NO_VERDICT = ("skipped", _CANCELLED)
_OUT_OF_TIME = "exceeded the maximum execution time"
"""The text of the annotation that distinguishes a job's timeout from other cancellations in Actions."""
_TIMESTAMP = re.compile(r"(?m)^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ")


class _Status(msgspec.Struct):
    state: str
    context: str
    description: str | None = None
    target_url: str | None = None


class _Output(msgspec.Struct, frozen=True):
    title: str | None = None
    summary: str | None = None
    text: str | None = None


class _App(msgspec.Struct):
    slug: str = ""


class _Suite(msgspec.Struct):
    id: int


class _Job(msgspec.Struct):
    """A job of Actions. Its check run has the same id."""

    id: int
    name: str
    conclusion: str | None = None
    html_url: str | None = None


class _CheckRun(_Job):
    output: _Output = _Output()
    app: _App | None = None
    check_suite: _Suite | None = None

    @property
    def slug(self) -> str:
        if self.app:
            return self.app.slug
        return ""

    @property
    def batch(self) -> int:
        """An id that the check runs of one workflow run share.

        Other apps have one suite for all their runs, so each of those runs gets an id of its own.
        """
        if self.check_suite and self.slug == _ACTIONS:
            return self.check_suite.id
        return -self.id


class _WorkflowRun(msgspec.Struct):
    id: int
    workflow_id: int
    event: str
    conclusion: str | None = None
    check_suite_id: int | None = None

    @property
    def workflow(self) -> tuple[int, str]:
        # The runs for a push and for a pull request test different trees, so neither replaces the other.
        return self.workflow_id, self.event


class _Annotation(msgspec.Struct):
    path: str
    start_line: int
    annotation_level: str | None = None
    message: str | None = None


J = TypeVar("J", bound=_Job)


@dataclass(frozen=True, slots=True)
class GitHubChecks:
    """The CI results of one repository."""

    api: ForgeApi
    path: str

    async def failed(self, commit: str, skipped: list[str]) -> list[ForgeCheck]:
        failures = []
        with skipping("commit statuses", skipped):
            statuses = await self.api.read_pages(f"{self.path}/commits/{commit}/status", _Status, "statuses")
            failures += [
                ForgeCheck(status.context, commit, status.target_url or "", status.description or "")
                for status in statuses
                if status.state in ("failure", "error")
            ]
        with skipping("check runs of apps other than GitHub Actions", skipped):
            return failures + await self._failed_check_runs(commit, skipped)
        with skipping("jobs of GitHub Actions", skipped):  # a fine-grained token can't read check runs
            failures += await self._failed_jobs(commit, skipped)
        return failures

    async def output_of(self, check: ForgeCheck) -> str:
        """Return the annotations of a check run, and the end of a job's log."""
        lines: list[str] = []
        if check.run:
            with skipping("annotations", lines):
                lines += [
                    f"{annotation.path}:{annotation.start_line}: {annotation.message}"
                    for annotation in await self._annotations(check.run)
                    if annotation.annotation_level == "failure"
                ]
        if check.log:
            lines.append(_up_to_last_error(await self.api.read_log(check.log)))
        return "\n".join(lines).strip()

    async def _failed_check_runs(self, commit: str, skipped: list[str]) -> list[ForgeCheck]:
        # The filter holds only within a check suite, and each run of a workflow has a suite of its own.
        path = f"{self.path}/commits/{commit}/check-runs?filter=latest"
        runs = await self.api.read_pages(path, _CheckRun, "check_runs")
        red = {run.name for run in runs if run.conclusion in _RED and run.slug == _ACTIONS}
        workflows: dict[int | None, Hashable] = {}
        if sum(1 for run in runs if run.name in red) > len(red):
            with skipping("workflows of checks with the same name", skipped):
                workflows = {run.check_suite_id: run.workflow for run in await self._workflow_runs(commit)}
        jobs = [((run.slug, workflows.get(run.batch)), run.batch, run) for run in runs]
        still_red = _still_red(jobs)
        late = {run.id for run in still_red if await self._has_run_out_of_time(run, skipped)}
        checks = []
        for run in _failed_among(still_red, late, skipped):
            output = "\n".join(filter(None, (run.output.title, run.output.summary, run.output.text)))
            log_path = self._log_of(run) if run.slug == _ACTIONS else ""
            checks.append(ForgeCheck(run.name, commit, run.html_url or "", output, run.id, log_path))
        return checks

    async def _has_run_out_of_time(self, run: _CheckRun, skipped: list[str]) -> bool:
        if run.conclusion == _CANCELLED and run.slug == _ACTIONS:
            with skipping(f"annotations of {run.name!r}", skipped):
                return any(
                    _OUT_OF_TIME in (annotation.message or "")
                    for annotation in await self._annotations(run.id)
                )
        return False

    async def _annotations(self, run: int) -> Sequence[_Annotation]:
        return await self.api.read_pages(f"{self.path}/check-runs/{run}/annotations", _Annotation)

    async def _failed_jobs(self, commit: str, skipped: list[str]) -> list[ForgeCheck]:
        runs = await self._workflow_runs(commit)
        jobs = list[tuple[Hashable, int, _Job]]()
        suspects = {run.workflow for run in runs if run.conclusion not in ("success", "skipped")}
        for run in runs:
            if run.workflow in suspects:
                path = f"{self.path}/actions/runs/{run.id}/jobs?filter=latest"
                jobs += [(run.workflow, run.id, job) for job in await self.api.read_pages(path, _Job, "jobs")]
        return [
            ForgeCheck(job.name, commit, job.html_url or "", "", log=self._log_of(job))
            for job in _failed_among(_still_red(jobs), (), skipped)
        ]

    async def _workflow_runs(self, commit: str) -> Sequence[_WorkflowRun]:
        path = f"{self.path}/actions/runs?head_sha={commit}"
        return await self.api.read_pages(path, _WorkflowRun, "workflow_runs")

    def _log_of(self, job: _Job) -> str:
        return f"{self.path}/actions/jobs/{job.id}/logs"


def _still_red(jobs: Iterable[tuple[Hashable, int, J]]) -> list[J]:
    """Return the failed and cancelled jobs that no newer run of the same origin and name has replaced.

    Each job comes with its origin and its run. Within a run, the jobs of a matrix may share a name.
    """
    ordered = sorted(jobs, key=lambda entry: entry[2].id)
    newest = {
        (origin, job.name): (run, job.id) for origin, run, job in ordered if job.conclusion not in _NO_VERDICT
    }
    still_red = []
    for origin, run, job in ordered:
        newest_run, newest_id = newest.get((origin, job.name), (run, job.id))
        if job.conclusion in _RED and (run == newest_run or job.id > newest_id):
            still_red.append(job)
    return still_red


def _failed_among(red: Sequence[J], late: Container[int], skipped: list[str]) -> list[J]:
    """Return the jobs that have failed, or whose ids are in `late`. Add the others to `skipped`."""
    failed = [job for job in red if job.conclusion in _FAILED or job.id in late]
    others = {job.name for job in red} - {job.name for job in failed}
    skipped += (f"check {name!r}, which was cancelled" for name in sorted(others))
    return failed


def _up_to_last_error(log: str) -> str:
    """Return the lines before the last error of a job. Its clean-up follows them."""
    log = without_colours(_TIMESTAMP.sub("", log))
    before, mark, after = log.rpartition("##[error]")
    return last_lines(before + mark + after.partition("\n")[0] if mark else log, LOG_CHARS)
