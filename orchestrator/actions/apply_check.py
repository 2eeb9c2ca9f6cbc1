"""Runs the checks that the verdict on a merge needs, on this machine, and words that verdict."""

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pygit2

from codeconvoy.orchestrator.actions.project.current_settings import held_to, with_settings_at
from codeconvoy.orchestrator.actions.project.defaults import CHECK_SETTINGS, FILE_NAME
from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.results import Effect
from codeconvoy.workers.git.picks import scratch_commit
from codeconvoy.workers.operating_system import require_linux
from codeconvoy.workers.result.directories import other_directories
from codeconvoy.workers.result.passes import conditions_of, has_ever_passed, passed_commits
from codeconvoy.workers.sandbox.command_log import CommandLog

if TYPE_CHECKING:
    from codeconvoy.workers.checks.runs.outcome import CommandOutcome
    from codeconvoy.workers.result.verdict import ResultVerdict

CheckCommit = Callable[[JobSpec, Path, str], "CommandOutcome"]
"""Runs the check of a job on a commit of a repository. Raises `Unavailable` if it can't run."""

_SKIP = "To merge it unchecked: convoy apply --no-check"
_NOT_STARTED = (126, 127)
"""The exit statuses of a shell that can't execute or find a program."""


class MergeRefused(BadInput):
    """A result conflicts with the user's branch, or fails the check with it. An update can repair that."""

    def __init__(self, job_id: str, reason: str, bypass: str) -> None:
        update = f"convoy update {job_id[:SHORT_ID]}"
        super().__init__(
            "result", reason, f"Nothing was changed. Run `{update}`, and apply it again. {bypass}"
        )
        self.job_id = job_id
        self.bypass = bypass
        """A sentence on how to merge the result despite the refusal."""


def check_here(
    settings: Settings, log: CommandLog, spec: JobSpec, root: Path, commit: str
) -> "CommandOutcome":
    """Run a check in the sandbox of this machine."""
    require_linux("check")
    # These are slow to import, and need Linux.
    from codeconvoy.orchestrator.actions.project.commit_check import check_commit
    from codeconvoy.workers.checks.runs.outcome import Prerequisite
    from codeconvoy.workers.result.verdict import cause_of

    outcome = check_commit(settings, log, spec, root, commit)
    if outcome.failed_prerequisite not in (None, Prerequisite.PREPARE):  # the files may break only that one
        raise Unavailable("check", cause_of(outcome), outcome.remedy or "Try it in `convoy shell`")
    return outcome


def _check_quietly(spec: JobSpec, root: Path, commit: str) -> "CommandOutcome":
    return check_here(load_settings(), CommandLog(), spec, root, commit)


@dataclass(frozen=True, slots=True)
class ApplyCheck:
    """Checks the files that the user's branch would have after a merge."""

    run: CheckCommit = _check_quietly
    on_note: Callable[[str], None] = lambda note: None
    """Called with a note for the user before each run of the check."""
    earlier: Sequence[JobChanges] = ()
    """The parts of the result that the same command has merged before. Their checks must still pass."""

    def judge(self, changes: JobChanges, target: MergeTarget, tree: pygit2.Oid, what: str) -> Sequence[str]:
        """Return a sentence on each verdict; none if there is no check, or the tree has passed it before.

        Each directory in which a job of the result began has a check of its own.

        Raises:
            MergeRefused: the tree breaks a test or a command that passes on the branch.
            BadInput: the branch's own failure hides whether it does, or its convoy.toml is invalid.
            Unavailable: the check can't run.
        """
        notes: list[str] = []
        judged = []
        for part in (changes, *self.earlier):
            for spec, checked, place in _checks_of(part, target):
                if (conditions := conditions_of(spec.check, spec)) in judged:
                    continue
                judged.append(conditions)
                try:
                    verdict = self._judge_by(spec, checked, target, tree, what)
                except MergeRefused as refused:
                    reason = f"{place}, {refused.reason}" if place else refused.reason
                    if part is changes:
                        raise MergeRefused(changes.latest.job_id, reason, _SKIP) from refused
                    raise _refusal_by_part(part, reason) from refused
                notes += (f"{place}: {note}" if place else note for note in verdict)
        return tuple(notes)

    def _judge_by(
        self, spec: JobSpec, changes: JobChanges, target: MergeTarget, tree: pygit2.Oid, what: str
    ) -> Sequence[str]:
        repo = target.repo
        view = changes.workspace
        passed = passed_commits(view, changes.jobs, spec)
        if any(repo[one].peel(pygit2.Tree).id == tree for one in (target.head, *passed) if one in repo):
            return ()
        has_passed = bool(passed) or (view is not None and has_ever_passed(view))
        verdict = self._reach_verdict(spec, target, tree, what, has_passed=has_passed)
        if (control := verdict.control) is None:
            return ("The check has passed on exactly these files",)
        branch = target.branch or "HEAD"
        if verdict.effect is Effect.WORSE:
            how_much = "the check" if control.has_passed else "more of the check"
            raise _refusal(changes, spec, f"{what} would make {branch} fail {how_much}: {verdict.cause}")
        if verdict.effect is Effect.NO_WORSE or not has_passed:
            return (f"{branch} failed the check by itself, and still does: {verdict.cause}",)
        if control.failed_prerequisite or control.timed_out or control.exit_code in _NOT_STARTED:
            reason = f"it can't run on {branch}, even without {what}: {verdict.cause}"
            raise Unavailable("check", reason, f"Nothing was changed. Try it in `convoy shell`. {_SKIP}")
        reason = f"{branch} fails it by itself, which hides what {what} would break: {verdict.cause}"
        hint = "" if spec.check_report else f", or set check_report in {FILE_NAME} to compare single tests"
        raise BadInput("check", reason, f"Nothing was changed. Make {branch} pass first{hint}. {_SKIP}")

    def _reach_verdict(
        self, spec: JobSpec, target: MergeTarget, tree: pygit2.Oid, what: str, *, has_passed: bool
    ) -> "ResultVerdict":
        # These are slow to import.
        from codeconvoy.workers.checks.blame import Blame
        from codeconvoy.workers.result.verdict import ResultRun, judge_result

        merged = scratch_commit(target.repo, tree, [target.head])
        deltas = target.repo.diff(target.head, merged).deltas
        deleted = [os.fsdecode(delta.old_file.raw_path) for delta in deltas if delta.status_char() == "D"]
        runs: list[ResultRun] = []
        while isinstance(verdict := judge_result(runs, deleted, has_passed=has_passed), Blame):
            has_result = verdict is Blame.RUN_WITH
            failed = "It fails. " if runs and not runs[-1].outcome.has_passed else ""
            again = " again" if any(run.has_result == has_result for run in runs) else ""
            files = f"with {what}" if has_result else "as it is"
            self.on_note(f"{failed}Running the check{again} on {target.branch or 'HEAD'} {files}…")
            runs.append(ResultRun(self._run(spec, target, merged if has_result else target.head), has_result))
        return verdict

    def _run(self, spec: JobSpec, target: MergeTarget, commit: str) -> "CommandOutcome":
        try:
            return self.run(spec, target.root, commit)
        except Unavailable as error:
            remedy = f"Nothing was changed. {error.remedy.rstrip('.')}. {_SKIP}"
            raise Unavailable(error.service, error.reason, remedy) from error


def checked_spec(changes: JobChanges, target: MergeTarget) -> JobSpec | None:
    """Return a job with the settings by which a merge into a working tree is judged; None without a check."""
    job = changes.latest
    if job.spec is None:
        return None
    spec = held_to(job.spec, changes.workspace.base) if changes.workspace else job.spec
    spec = with_settings_at(target.root, target.repo, target.head, job, spec)
    if spec.check:
        return spec
    return None


def _checks_of(changes: JobChanges, target: MergeTarget) -> Iterator[tuple[JobSpec, JobChanges, str]]:
    """Yield each directory's check, the work that may have passed it, and its place if that is another."""
    if spec := checked_spec(changes, target):
        yield spec, changes, ""
    if (last := spec or changes.latest.spec) is None:
        return
    for job, earlier in other_directories(target.repo, target.head, changes.origins, last.directory).values():
        other = with_settings_at(target.root, target.repo, target.head, job, earlier)
        if other.check:
            yield other, JobChanges(changes.origins), f"In {other.directory or 'the top directory'}"


def _refusal_by_part(part: JobChanges, reason: str) -> BadInput:
    """Advise a follow-up, since neither an update nor an apply of one part runs the check of another."""
    advice = (
        f"That is the check of job {part.latest.job_id[:SHORT_ID]}, which has worked apart. "
        'Name the failure to the goal that causes it: convoy tell GOAL "…"'
    )
    return BadInput("check", reason, f"Nothing was changed. {advice}. {_SKIP}")


def _refusal(changes: JobChanges, spec: JobSpec, reason: str) -> BadInput:
    """Advise an update, unless that would not see the failure: a pull request follows its base."""
    job = changes.latest
    if spec.pull_request and any(getattr(spec, name) != getattr(job.spec, name) for name in CHECK_SETTINGS):
        advice = f"Its pull request has another {FILE_NAME}. Push or pull that, and run `convoy update`"
        return BadInput("result", reason, f"Nothing was changed. {advice}. {_SKIP}")
    return MergeRefused(job.job_id, reason, _SKIP)
