"""Decides whether the user's branch may get a merge: it must not fail a check that the branch passes."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.named_checks import is_same_check
from codeconvoy.workers.git.picks import scratch_commit
from codeconvoy.workers.operating_system import require_linux
from codeconvoy.workers.sandbox.command_log import CommandLog

if TYPE_CHECKING:
    from codeconvoy.workers.checks.runs.outcome import CommandOutcome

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

    outcome = check_commit(settings, log, spec, root, commit)
    if outcome.failed_prerequisite not in (None, Prerequisite.PREPARE):  # the files may break only that one
        raise Unavailable("check", _cause_of(outcome), outcome.remedy or "Try it in `convoy shell`")
    return outcome


def _check_quietly(spec: JobSpec, root: Path, commit: str) -> "CommandOutcome":
    return check_here(load_settings(), CommandLog(), spec, root, commit)


@dataclass(frozen=True, slots=True)
class ApplyCheck:
    """Checks the files that the user's branch would have after a merge."""

    run: CheckCommit = _check_quietly
    on_note: Callable[[str], None] = lambda note: None
    """Called with a note for the user before each run of the check."""

    def judge(self, changes: JobChanges, target: MergeTarget, tree: pygit2.Oid, what: str) -> Sequence[str]:
        """Return a sentence on the verdict; none if there is no check, or the tree has passed it before.

        Raises:
            MergeRefused: the tree fails the check, and the branch passes it.
            Unavailable: the check can't run.
        """
        spec = checked_spec(changes)
        own_tree = target.repo[target.head].peel(pygit2.Tree).id
        if spec is None or tree == own_tree:
            return ()
        passed = _passed_commits(changes, spec, target.repo)
        if any(commit.tree_id == tree for commit in passed):
            return ()
        branch = target.branch or "HEAD"
        self.on_note(f"Running the check on {branch} with {what}…")
        merged = self._run(spec, target, scratch_commit(target.repo, tree, [target.head]))
        if merged.status is CheckOutcome.PASSED:
            return ("The check has passed on exactly these files",)
        self.on_note(f"It fails. Running the check on {branch} as it is…")
        alone = self._run(spec, target, target.head)
        if alone.status is CheckOutcome.PASSED:
            reason = f"{what} would make {branch} fail the check: {_cause_of(merged)}"
            raise MergeRefused(changes.latest.job_id, reason, _SKIP)
        if passed and not _has_run(alone):  # this machine may lack a tool, or the network
            self.on_note("It can't run. Running the check on the result, which has passed it…")
            if not _has_run(known := self._run(spec, target, str(passed[-1].id))):
                reason = f"it can't run on this machine: {_cause_of(known)}"
                raise Unavailable("check", reason, f"Nothing was changed. Try it in `convoy shell`. {_SKIP}")
        return (f"{branch} failed the check by itself, and still does: {_cause_of(merged)}",)

    def _run(self, spec: JobSpec, target: MergeTarget, commit: str) -> "CommandOutcome":
        try:
            return self.run(spec, target.root, commit)
        except Unavailable as error:
            remedy = f"Nothing was changed. {error.remedy.rstrip('.')}. {_SKIP}"
            raise Unavailable(error.service, error.reason, remedy) from error


def checked_spec(changes: JobChanges) -> JobSpec | None:
    """Return a job whose check the result is held to; None if there is no check.

    A job without a check may have joined a workspace that has one.
    """
    spec = changes.latest.spec
    if spec is None or spec.check:
        return spec
    if changes.workspace is None or not (base := changes.workspace.base).check:
        return None
    if (gate := base.gate) is None:
        return replace(spec, check=base.check, prepare=base.prepare or "", directory=base.directory)
    return replace(
        spec,
        check=base.check,
        prepare=gate.prepare,
        prepare_inputs=gate.prepare_inputs,
        directory=gate.directory,
        check_report=gate.check_report,
        services=gate.services,
    )


def _passed_commits(changes: JobChanges, spec: JobSpec, repo: pygit2.Repository) -> list[pygit2.Commit]:
    """Return the commits that have passed this check as a job's last verdict, or freshly in the gate."""
    commits = [
        job.published.checked_commit
        for job in changes.jobs
        if job.published and job.spec and is_same_check(job.spec.check, spec.check)
    ]
    view = changes.workspace
    if view and view.published and is_same_check(view.base.check, spec.check):
        change = view.published.change
        if view.gate.fresh == change and view.gate.is_green_at(change) and view.published.rewritten != change:
            commits.append(view.published.commit)
    return [repo[commit].peel(pygit2.Commit) for commit in commits if commit and commit in repo]


def _has_run(outcome: "CommandOutcome") -> bool:
    """Return whether a check has started, and has ended by itself."""
    is_cut_off = outcome.status is CheckOutcome.TIMED_OUT
    return not (outcome.failed_prerequisite or outcome.exit_code in _NOT_STARTED or is_cut_off)


def _cause_of(outcome: "CommandOutcome") -> str:
    cause = outcome.cause or last_lines(outcome.output, MAX_QUOTE_CHARS) or f"exit status {outcome.exit_code}"
    return cause.strip().rstrip(".")
