"""Runs the project's checks on this machine before `convoy apply` merges a result, and words the verdict."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.actions.project.saved_output import naming_output, save_output
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import RefusalCause
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.results import Effect
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.git.picks import scratch_commit
from codeconvoy.workers.machine.operating_system import require_linux
from codeconvoy.workers.project_settings.defaults import FILE_NAME
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in
from codeconvoy.workers.result.merge_checks import (
    CheckOrigin,
    MergeCheck,
    ResultSettings,
    read_result_settings,
    select_merge_checks,
)
from codeconvoy.workers.result.passes import has_ever_passed, passed_commits
from codeconvoy.workers.sandbox.command_log import CommandLog
lazy from codeconvoy.orchestrator.actions.project.commit_check import check_commit
lazy from codeconvoy.workers.checks.blame import Blame
lazy from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Prerequisite
lazy from codeconvoy.workers.checks.spread import Spread
lazy from codeconvoy.workers.result.verdict import (
    ResultRun,
    ResultVerdict,
    cause_of,
    judge_result,
    with_error,
)

type CheckCommit = Callable[[JobSpec, Path, str, Trust], CommandOutcome]
"""Runs the check of a job on a commit of a repository. Raises `Unavailable` if it can't run."""

_SKIP = "To merge it unchecked: convoy apply --no-check"
_NOT_STARTED = (126, 127)
"""The exit statuses of a shell that can't execute or find a program."""


class ResultRefused(BadInput):
    """`convoy apply` refuses a result until that result or the user's branch changes."""

    def __init__(self, field: str, reason: str, remedy: str, cause: RefusalCause) -> None:
        super().__init__(field, reason, remedy)
        self.cause = cause


class MergeRefused(ResultRefused):
    """A result conflicts with the user's branch, or fails the check with it. An update can repair that."""

    def __init__(self, job_id: str, reason: str, bypass: str) -> None:
        update = f"convoy update {job_id[:SHORT_ID]}"
        remedy = f"Nothing was changed. Run `{update}`, and apply it again. {bypass}"
        super().__init__("result", reason, remedy, RefusalCause.OUTDATED)
        self.on_board = "Nothing was changed. Choose Update, and then apply it again"
        self.job_id = job_id
        self.bypass = bypass
        """A sentence on how to merge the result despite the refusal."""


class GoalRefused(BadInput):
    """`convoy apply GOAL` is refused: without the other goals, this goal conflicts or fails the check."""

    def __init__(self, goal_id: str, reason: str, earlier: str, *, can_adapt: bool) -> None:
        self.can_adapt = can_adapt
        self.goal_id = goal_id[:SHORT_ID]
        order = f"It was made on top of {earlier}, which you can apply first. " if earlier else ""
        adapt = f"To have the agents adapt it, which calls their model: convoy apply {self.goal_id} --adapt"
        if not can_adapt:
            adapt = "Goals of a pull request or a named branch keep their order. For all: convoy apply JOB"
        remedy = f"Nothing was changed. {order}{adapt}"
        button = (
            "To have the agents adapt it, choose Put first"
            if can_adapt
            else "You can also apply all goals together"
        )
        super().__init__("result", reason, remedy, on_board=f"Nothing was changed. {order}{button}")


class _Broken(Exception):
    """A merge breaks a check. The remedy depends on whose check it is."""


@dataclass(frozen=True, slots=True)
class _Merge:
    """A merge that is not yet on the user's branch."""

    target: MergeTarget
    commit: str
    """A commit with the merged files."""
    what: str
    """The name of the merged work in messages."""

    @property
    def tree(self) -> pygit2.Tree:
        return self.target.repo[self.commit].peel(pygit2.Tree)


def read_settings(changes: JobChanges, target: MergeTarget) -> ResultSettings:
    """Read the convoy.toml files of the user's working tree, to choose the checks that a result must pass.

    Uncommitted edits of these files count. Raise `BadInput` if the settings are invalid.
    """
    job = changes.latest
    files = SettingsFiles.at(target.repo, target.head)
    files = files.with_edits(files.read_edits(target.root, job.spec.directory if job.spec else ""))
    base = changes.workspace.base if changes.workspace else None
    return read_result_settings(files, job, base, changes.neighbours, changes.origins)


def checking_here(settings: Settings, log: CommandLog) -> CheckCommit:
    """Return a function that runs a job's check on a commit, in this machine's sandbox.

    All calls of that function split the check into pieces in the same way.
    """
    return partial(_check_here, settings, log, Spread())


def _check_here(
    settings: Settings,
    log: CommandLog,
    spread: Spread,
    spec: JobSpec,
    root: Path,
    commit: str,
    trust: Trust,
) -> CommandOutcome:
    require_linux("check")
    own_log = CommandLog(log.write)
    outcome = check_commit(settings, own_log, spec, root, commit, trust, spread)
    if outcome.failed_prerequisite not in (None, Prerequisite.PREPARE):  # the files may break only that one
        raise Unavailable("check", cause_of(outcome), outcome.remedy or "Try it in `convoy shell`")
    if outcome.has_passed:
        return outcome
    output = own_log.content().decode(errors="replace")
    return replace(outcome, output_file=save_output(settings.cache, output))


def _check_quietly(spec: JobSpec, root: Path, commit: str, trust: Trust) -> CommandOutcome:
    return checking_here(load_settings(), CommandLog())(spec, root, commit, trust)


@dataclass(frozen=True, slots=True)
class ApplyCheck:
    """Checks the files that the user's branch would have after a merge."""

    run: CheckCommit = _check_quietly
    on_note: Callable[[str], None] = lambda note: None
    """Called with a note for the user before each run of the check."""
    earlier: Sequence[JobChanges] = ()
    """The parts of the result that the same command has merged before. Their checks must still pass."""

    def judge(self, changes: JobChanges, target: MergeTarget, tree: pygit2.Oid, what: str) -> Sequence[str]:
        """Run the checks on `tree`, the files after the merge, and raise if the merge must not be made.

        Return a sentence for the user on each verdict. There is none if there is no check, or if these files
        have passed it before. `what` names the merged work in messages.

        Raises:
            MergeRefused: the tree breaks a check that an update would run.
            BadInput: it breaks another check, the branch's own failure hides whether it does, or a
                convoy.toml is invalid.
            Unavailable: a check can't run.
        """
        merge = _Merge(target, scratch_commit(target.repo, tree, [target.head]), what)
        parts = (changes, *self.earlier)
        settings = [read_settings(part, target) for part in parts]
        selected = select_merge_checks(target.repo, target.head, merge.commit, settings)
        notes = [
            f"The check of {path} has not run, since the merge removes that folder"
            for path in selected.removed
        ]
        # Files without a verdict are reported last, so that the user knows what `--no-check` would skip.
        unjudged: dict[str, BadInput | Unavailable] = dict(selected.invalid)
        for check in selected.checks:
            work = _find_work(check, parts)
            try:
                if check.origin is CheckOrigin.MERGE:
                    notes += self._judge_written(check, merge)
                else:
                    notes += self._judge_by(check, work, merge)
            except _Broken as broken:
                raise _refusal(check, parts, str(broken)) from broken
            except (BadInput, Unavailable) as error:
                if work is not None:
                    raise
                unjudged[file_in(check.spec.directory)] = error
        if unjudged:
            raise _refusal_without_verdict(unjudged)
        return tuple(notes)

    def _judge_written(self, check: MergeCheck, merge: _Merge) -> Sequence[str]:
        self.on_note(_note(check, f"Running the check that {merge.what} would write to {FILE_NAME}…"))
        outcome = self._run(check, merge.target, merge.commit)
        if not outcome.has_passed:
            cause = naming_output(with_error(cause_of(outcome), outcome), outcome.output_file)
            raise _Broken(_reason(check, f"{merge.what} would bring a check that fails: {cause}"))
        return (_note(check, "The new check has passed on exactly these files"),)

    def _judge_by(self, check: MergeCheck, work: JobChanges | None, merge: _Merge) -> Sequence[str]:
        target = merge.target
        what = merge.what
        repo = target.repo
        spec = check.spec
        view = work.workspace if work else None
        passed = passed_commits(view, work.jobs if work else (), spec)
        if any(repo[one].peel(pygit2.Tree) == merge.tree for one in (target.head, *passed) if one in repo):
            return ()
        has_passed = bool(passed) or (view is not None and has_ever_passed(view))
        verdict = self._reach_verdict(check, merge, has_passed=has_passed)
        if (control := verdict.control) is None:
            return (_note(check, "The check has passed on exactly these files"),)
        branch = target.branch or "HEAD"
        cause = naming_output(verdict.cause, verdict.output_file)
        if verdict.effect is Effect.WORSE:
            how_much = "the check" if control.has_passed else "more of the check"
            raise _Broken(_reason(check, f"{what} would make {branch} fail {how_much}: {cause}"))
        has_run = not (control.failed_prerequisite or control.timed_out or control.exit_code in _NOT_STARTED)
        # A job whose check has never passed may be meant to make it run, step by step.
        is_excused = not has_passed and (has_run or work is not None)
        if verdict.effect is Effect.NO_WORSE or is_excused:
            return (_note(check, f"{branch} failed the check by itself, and still does: {verdict.cause}"),)
        if not has_run:
            reason = _reason(check, f"it can't run on {branch}, even without {what}: {cause}")
            raise Unavailable("check", reason, f"Nothing was changed. Try it in `convoy shell`. {_SKIP}")
        reason = _reason(check, f"{branch} fails it by itself, which hides what {what} would break: {cause}")
        hint = "" if spec.check_report else f", or set check_report in {FILE_NAME} to compare single tests"
        remedy = f"Nothing was changed. Make {branch} pass first{hint}. {_SKIP}"
        raise ResultRefused("check", reason, remedy, RefusalCause.NO_VERDICT)

    def _reach_verdict(self, check: MergeCheck, merge: _Merge, *, has_passed: bool) -> ResultVerdict:
        target = merge.target
        deltas = target.repo.diff(target.head, merge.commit).deltas
        deleted = [os.fsdecode(delta.old_file.raw_path) for delta in deltas if delta.status_char() == "D"]
        runs: list[ResultRun] = []
        while isinstance(verdict := judge_result(runs, deleted, has_passed=has_passed), Blame):
            has_result = verdict is Blame.RUN_WITH
            failed = "It fails. " if runs and not runs[-1].outcome.has_passed else ""
            again = " again" if any(run.has_result == has_result for run in runs) else ""
            files = f"with {merge.what}" if has_result else "as it is"
            self.on_note(
                _note(check, f"{failed}Running the check{again} on {target.branch or 'HEAD'} {files}…")
            )
            runs.append(
                ResultRun(self._run(check, target, merge.commit if has_result else target.head), has_result)
            )
        return verdict

    def _run(self, check: MergeCheck, target: MergeTarget, commit: str) -> CommandOutcome:
        spec = check.spec if commit == target.head else check.merged_spec
        is_new = check.origin is CheckOrigin.MERGE
        trust = Trust(has_internet=spec.internet, users_commit=target.head, is_command_new=is_new)
        try:
            return self.run(spec, target.root, commit, trust)
        except Unavailable as error:
            remedy = f"Nothing was changed. {error.remedy.rstrip('.')}. {_SKIP}"
            raise Unavailable(error.service, _reason(check, error.reason), remedy) from error


def _find_work(check: MergeCheck, parts: Sequence[JobChanges]) -> JobChanges | None:
    """Return the work that may have passed a check; None if only a convoy.toml has that check."""
    if check.origin is CheckOrigin.LATEST_JOB:
        return parts[check.part]
    if check.origin is CheckOrigin.EARLIER_JOB:
        return JobChanges(parts[check.part].origins)
    return None


def _note(check: MergeCheck, text: str, separator: str = ":") -> str:
    """Put a check's directory before a sentence, unless it is that of the latest job."""
    if check.origin is CheckOrigin.LATEST_JOB:
        return text
    return f"In {check.spec.directory or 'the top directory'}{separator} {text}"


def _reason(check: MergeCheck, clause: str) -> str:
    return _note(check, clause, ",")


def _refusal_without_verdict(unjudged: Mapping[str, BadInput | Unavailable]) -> BadInput | Unavailable:
    """Return the first file's error, and name all files whose checks can't run."""
    error = next(iter(unjudged.values()))
    extent = f"There is no verdict for {', '.join(unjudged)}; the merge breaks no other check"
    if isinstance(error, Unavailable):
        return Unavailable(error.service, error.reason, f"{extent}. {error.remedy}")
    remedy = f"{extent}. Nothing was changed. Correct that file. {_SKIP}"
    return ResultRefused(error.field, error.reason, remedy, RefusalCause.NO_VERDICT)


def _foreign_refusal(owner: str, reason: str) -> BadInput:
    """Advise a follow-up, since an update would not run this check."""
    advice = (
        f"That check belongs to {owner}, so the agents have not seen this failure. "
        'Describe it in `convoy tell GOAL "…"`, or in a new goal'
    )
    return ResultRefused("check", reason, f"Nothing was changed. {advice}. {_SKIP}", RefusalCause.BROKEN)


def _refusal(check: MergeCheck, parts: Sequence[JobChanges], reason: str) -> BadInput:
    """Advise an update, unless that would not see the failure: a pull request follows its base."""
    spec = check.spec
    changes = parts[check.part]
    if check.part:
        return _foreign_refusal(f"job {changes.latest.job_id[:SHORT_ID]}", reason)
    if (work := _find_work(check, parts)) is None:
        if check.is_updated:
            return MergeRefused(changes.latest.job_id, reason, _SKIP)
        return _foreign_refusal(file_in(spec.directory), reason)
    job = work.latest
    if spec.pull_request and any(getattr(spec, name) != getattr(job.spec, name) for name in CHECK_SETTINGS):
        advice = f"Its pull request has another {FILE_NAME}. Push or pull that, and run `convoy update`"
        return ResultRefused("result", reason, f"Nothing was changed. {advice}. {_SKIP}", RefusalCause.BROKEN)
    return MergeRefused(changes.latest.job_id, reason, _SKIP)
