"""Reads the CI results of a commit on GitHub: commit statuses, check runs, and the jobs of Actions."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from http import HTTPStatus

import msgspec

from codeconvoy.schemas.parts.pull_records import CiOutcome
from codeconvoy.workers.forge.actions_log import job_output
from codeconvoy.workers.forge.api import ForgeApi, ForgeRefusal, skipping
from codeconvoy.workers.forge.protocol import NO_LOG, CheckOutput, ForgeCheck

_ACTIONS = "github-actions"
_STATES = {"success": CiOutcome.SUCCEEDED, "failure": CiOutcome.FAILED, "error": CiOutcome.FAILED}
_CONCLUSIONS = {
    "success": CiOutcome.SUCCEEDED,
    "failure": CiOutcome.FAILED,
    "timed_out": CiOutcome.FAILED,
    "skipped": CiOutcome.SKIPPED,
    "neutral": CiOutcome.SKIPPED,
    "action_required": CiOutcome.UNAPPROVED,
}
_NO_VERDICT = (CiOutcome.SKIPPED, CiOutcome.CANCELLED)
_NOT_ENDED = (CiOutcome.RUNNING, CiOutcome.UNAPPROVED)
_OUT_OF_TIME = "exceeded the maximum execution time"
"""The text of the annotation that distinguishes a job's timeout from other cancellations in Actions."""
_NOT_STARTED = "The job was not started"
"""Begins the annotation of a job that has failed for the account's billing."""
_NO_STEPS = "GitHub ran none of its steps. Check the account's billing, and the reason on the job's page"
_REFUSED_WITHIN = timedelta(seconds=30)
"""A job that took longer has started, so no request is spent on its annotations."""
_REASON_CHARS = 300


class _Status(msgspec.Struct):
    id: int
    state: str
    context: str
    description: str | None = None
    target_url: str | None = None

    def convert(self, commit: str) -> ForgeCheck:
        outcome = _STATES.get(self.state, CiOutcome.RUNNING)
        return ForgeCheck(
            self.context,
            commit,
            self.target_url or "",
            self.description or "",
            outcome=outcome,
            attempt=str(self.id),
        )


class _Output(msgspec.Struct, frozen=True):
    title: str | None = None
    summary: str | None = None
    text: str | None = None


class _App(msgspec.Struct):
    slug: str = ""


class _Suite(msgspec.Struct):
    id: int


class _Run(msgspec.Struct, kw_only=True):
    id: int
    status: str | None = None
    conclusion: str | None = None
    html_url: str | None = None

    @property
    def outcome(self) -> CiOutcome:
        if self.conclusion:
            return _CONCLUSIONS.get(self.conclusion, CiOutcome.CANCELLED)
        if self.status in ("waiting", "action_required"):
            return CiOutcome.UNAPPROVED
        return CiOutcome.RUNNING


class _CheckRun(_Run, kw_only=True):
    """A check run, or a job of Actions, which has the id of its check run."""

    name: str
    output: _Output = _Output()
    app: _App | None = None
    check_suite: _Suite | None = None
    started_at: datetime | None = None
    completed_at: datetime | None = None
    steps: list[object] | None = None
    """Listed only for a job."""

    @property
    def has_started(self) -> bool:
        """Whether the job is known to have run."""
        if self.steps is None and self.started_at and self.completed_at:
            return self.completed_at - self.started_at > _REFUSED_WITHIN
        return bool(self.steps)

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


class _WorkflowRun(_Run, kw_only=True):
    workflow_id: int
    event: str
    name: str | None = None
    check_suite_id: int | None = None
    path: str = ""

    @property
    def is_review_bot(self) -> bool:
        """Whether it is Copilot's review, which fails once its quota is spent. CodeQL is `dynamic`, too."""
        return self.event == "dynamic" and "copilot" in self.path

    @property
    def batch(self) -> int:
        return self.check_suite_id or self.id

    @property
    def workflow(self) -> str:
        # The runs for a push and for a pull request test different trees, so neither replaces the other.
        return f"{self.workflow_id} {self.event}"


class _Annotation(msgspec.Struct):
    path: str
    start_line: int
    annotation_level: str | None = None
    message: str | None = None


@dataclass(frozen=True, slots=True)
class GitHubChecks:
    """Reads the CI results of commits, and the logs of failed checks, in one repository on GitHub."""

    api: ForgeApi
    path: str

    async def read(self, commit: str, skipped: list[str]) -> list[ForgeCheck]:
        """List the latest run of each check of a commit."""
        checks = []
        with skipping("commit statuses", skipped):
            statuses = await self.api.read_pages(f"{self.path}/commits/{commit}/status", _Status, "statuses")
            checks += [status.convert(commit) for status in statuses]
        # Runs come before jobs: a run that has ended gets no more of them.
        runs = {}
        with skipping("runs of GitHub Actions", skipped):
            runs = {run.batch: run for run in await self._workflow_runs(commit)}
        jobs = await self._check_runs(commit, runs.values(), skipped)
        checks += [await self._convert(job, commit, runs.get(job.batch)) for job in _latest(jobs, runs)]
        for run in runs.values():
            if outcome := _outcome_beyond_jobs(run, jobs, runs.values()):
                name = f"workflow {run.name or run.workflow_id}"
                checks.append(
                    ForgeCheck(
                        name,
                        commit,
                        run.html_url or "",
                        "",
                        outcome=outcome,
                        attempt=str(run.id),
                        workflow=run.workflow,
                        may_fail=run.is_review_bot,
                        workflow_file=run.path,
                    )
                )
        return checks

    async def output_of(self, check: ForgeCheck) -> CheckOutput:
        """Return the annotations of a check run, and a job's log."""
        lines: list[str] = []
        if check.run:
            with skipping("annotations", []):
                lines += [
                    f"{annotation.path}:{annotation.start_line}: {annotation.message}"
                    for annotation in await self._annotations(check.run)
                    if annotation.annotation_level == "failure"
                ]
        if not check.log:  # a linter's annotations are its whole output
            return CheckOutput("\n".join(lines)) if lines else NO_LOG
        output = await self.api.read_log(check.log, job_output)
        return replace(output, excerpt="\n".join((*lines, output.excerpt)).strip())

    async def _workflow_runs(self, commit: str) -> Sequence[_WorkflowRun]:
        path = f"{self.path}/actions/runs?head_sha={commit}"
        try:
            return await self.api.read_pages(path, _WorkflowRun, "workflow_runs")
        except ForgeRefusal as refusal:
            if refusal.status == HTTPStatus.NOT_FOUND:  # a server without Actions; a missing right is 403
                return []
            raise

    async def _check_runs(
        self, commit: str, runs: Iterable[_WorkflowRun], skipped: list[str]
    ) -> list[_CheckRun]:
        with skipping("check runs of apps other than GitHub Actions", skipped):
            # The filter holds only within a check suite, and each run of a workflow has a suite of its own.
            path = f"{self.path}/commits/{commit}/check-runs?filter=latest"
            return await self.api.read_pages(path, _CheckRun, "check_runs")
        jobs = []
        with skipping("jobs of GitHub Actions", skipped):  # a fine-grained token can't read check runs
            for run in runs:
                path = f"{self.path}/actions/runs/{run.id}/jobs?filter=latest"
                jobs += [
                    msgspec.structs.replace(job, app=_App(_ACTIONS), check_suite=_Suite(run.batch))
                    for job in await self.api.read_pages(path, _CheckRun, "jobs")
                ]
        return jobs

    async def _convert(self, job: _CheckRun, commit: str, run: _WorkflowRun | None) -> ForgeCheck:
        outcome = job.outcome
        if obstacle := await self._obstacle_of(job):
            outcome = CiOutcome.CANCELLED
        elif await self._has_run_out_of_time(job):
            outcome = CiOutcome.FAILED
        has_run_succeeded = run is not None and run.outcome is CiOutcome.SUCCEEDED
        continues_on_error = has_run_succeeded and outcome is CiOutcome.FAILED
        return ForgeCheck(
            job.name,
            commit,
            job.html_url or "",
            "\n".join(filter(None, (job.output.title, job.output.summary, job.output.text))),
            run=job.id,
            log=f"{self.path}/actions/jobs/{job.id}/logs" if job.slug == _ACTIONS else "",
            outcome=outcome,
            attempt=str(job.id),
            rerun=self._rerun_of(run),
            workflow=_workflow_of(job, run),
            may_fail=continues_on_error or (run is not None and run.is_review_bot),
            workflow_file=run.path if run else "",
            obstacle=obstacle,
        )

    async def _obstacle_of(self, job: _CheckRun) -> str:
        if job.outcome is not CiOutcome.FAILED or job.slug != _ACTIONS or job.has_started:
            return ""
        with skipping("annotations", []):
            for annotation in await self._annotations(job.id):
                if annotation.message and annotation.message.startswith(_NOT_STARTED):
                    return " ".join(annotation.message.split())[:_REASON_CHARS].rstrip(".")
        return _NO_STEPS if job.steps == [] else ""

    def _rerun_of(self, run: _WorkflowRun | None) -> str:
        # The check run of another app can be repeated only by that app.
        if run is None or run.outcome in _NOT_ENDED:
            return ""
        return f"{self.path}/actions/runs/{run.id}/rerun-failed-jobs"

    async def _has_run_out_of_time(self, job: _CheckRun) -> bool:
        if job.outcome is CiOutcome.CANCELLED and job.slug == _ACTIONS:
            with skipping("annotations", []):  # then it stays cancelled
                return any(
                    _OUT_OF_TIME in (annotation.message or "")
                    for annotation in await self._annotations(job.id)
                )
        return False

    async def _annotations(self, run: int) -> Sequence[_Annotation]:
        return await self.api.read_pages(f"{self.path}/check-runs/{run}/annotations", _Annotation)


def _workflow_of(job: _CheckRun, run: _WorkflowRun | None) -> str:
    """Identify a job's run. A later run of its workflow counts as the same, since it may replace the job."""
    if run is not None:
        return run.workflow
    return str(job.batch) if job.slug == _ACTIONS else ""


def _latest(jobs: Sequence[_CheckRun], runs: Mapping[int, _WorkflowRun]) -> list[_CheckRun]:
    """Return the jobs that no newer run of the same origin has replaced. A matrix may repeat a name."""
    histories = defaultdict[Hashable, list[_CheckRun]](list)
    for job in sorted(jobs, key=lambda job: job.id):
        if (run := runs.get(job.batch)) is None:
            # If their workflows are unknown, the jobs of Actions can't replace each other.
            origin = job.batch if job.slug == _ACTIONS else job.slug
            histories[origin, job.name].append(job)
        elif job.outcome not in _NO_VERDICT or not _is_replaced(run, runs.values()):
            histories[run.workflow, job.name].append(job)
    latest = []
    for history in histories.values():
        newest = next((job for job in reversed(history) if job.outcome not in _NO_VERDICT), history[0])
        latest += [
            job
            for job in history
            if job.batch == newest.batch or (job.id > newest.id and job.outcome is CiOutcome.CANCELLED)
        ]
    return latest


def _is_replaced(run: _WorkflowRun, runs: Iterable[_WorkflowRun]) -> bool:
    return any(
        other.workflow == run.workflow and other.id > run.id and other.outcome is not CiOutcome.SKIPPED
        for other in runs
    )


def _outcome_beyond_jobs(
    run: _WorkflowRun, jobs: Sequence[_CheckRun], runs: Iterable[_WorkflowRun]
) -> CiOutcome | None:
    """Return the outcome of a run if its jobs don't show it. A job appears only once it can start."""
    shown = {job.outcome for job in jobs if job.batch == run.batch}
    if run.outcome in (*shown, CiOutcome.SUCCEEDED, CiOutcome.SKIPPED) or _is_replaced(run, runs):
        return None
    if run.outcome in _NOT_ENDED:
        return run.outcome
    if shown & {CiOutcome.FAILED, CiOutcome.CANCELLED}:
        return None
    return CiOutcome.CANCELLED  # it could not start a job, which is no verdict on the code
