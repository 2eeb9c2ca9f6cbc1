"""Finds the files of `--include-uncommitted` that the user has to commit before a result can be applied."""

import math
import os
import shlex
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck
from codeconvoy.orchestrator.actions.applying.plan import ApplyPlan
from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.views.results.job_result import NAMED, JobChanges
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.git.picks import with_files_of
lazy from codeconvoy.workers.checks.runs.outcome import CommandOutcome

MAX_TRIALS = 6
"""The most trees that are checked to rule files out. More files than that are tried in groups."""


def commit_first(root: Path, why: str, paths: Collection[str]) -> BadInput:
    """Return the error that asks the user to commit some files before `convoy apply`.

    The error has a git command that commits these files, and nothing else that is staged.
    """
    names = sorted(paths)
    git = "git" if root == Path.cwd() else f"git -C {shlex.quote(str(root))}"
    command = f"{git} commit -- {shlex.join(names)}"
    if present := [name for name in names if os.path.lexists(root / name)]:
        command = f"{git} add -- {shlex.join(present)} && {command}"
    reason = f"{why} your uncommitted {first_names(names, NAMED)}"
    return BadInput("repository", reason, f"Nothing was changed. Commit that, and apply it again: {command}")


class FileSearch:
    """Finds out which of the user's uncommitted files a merge needs in order to pass the check.

    The agents had these files through `--include-uncommitted`, and the user's branch lacks them. The search
    adds some of them to the merged files, and repeats the check.
    """

    def __init__(
        self, check: ApplyCheck, changes: JobChanges, target: MergeTarget, plan: ApplyPlan, tree: pygit2.Oid
    ) -> None:
        self._check = check
        self._changes = changes
        self._target = target
        self._merged = target.repo[tree].peel(pygit2.Tree)
        self._result = target.repo[plan.commit].peel(pygit2.Tree)
        self._outcomes: dict[tuple[str, str, str], CommandOutcome] = {}

    def needed_among(self, paths: Sequence[str]) -> set[str]:
        """Return those of the uncommitted `paths` that have to be added for the merge to pass the check.

        Return an empty set if the check also fails with all of them.
        """
        needed = set(paths)
        if not (needed and self._passes_with(needed)):
            return set()
        size = math.ceil(len(paths) / MAX_TRIALS)
        for start in range(0, len(paths), size):
            group = paths[start : start + size]
            self._check.on_note(f"Finding out if the check needs your {first_names(group, NAMED)}…")
            if self._passes_with(needed.difference(group)):
                needed.difference_update(group)
        return needed if self._outcomes else set()  # without any, the check can't run on this machine

    def _passes_with(self, paths: Collection[str]) -> bool:
        tree = with_files_of(self._target.repo, self._merged, self._result, paths)
        quiet = replace(self._check, run=self._run_once, on_note=lambda note: None)
        try:
            quiet.judge(self._changes, self._target, tree, "the result")
        except BadInput, Unavailable:
            return False
        return True

    def _run_once(self, spec: JobSpec, root: Path, commit: str, trust: Trust) -> CommandOutcome:
        """Run a check only once on each commit. Advice is not worth the repeats that a verdict takes."""
        key = (spec.directory, str(spec.check), commit)
        if key not in self._outcomes:
            self._outcomes[key] = self._check.run(spec, root, commit, trust)
        return self._outcomes[key]
