"""Plans a retest: the local check of a pull request, merged with its base and those ahead of it in the queue.

It runs the checks that `convoy apply` would run, with the settings of the base.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec
import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.fixes import PullRequestWork
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import RetestAsked
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.pull_records import Retest, RetestOutcome
from codeconvoy.schemas.pull_request.record import REASON_CHARS
from codeconvoy.schemas.pull_request.retest import reuse_run
from codeconvoy.workers.git.remote.pull_heads import merge_in_order, read_tree_id
from codeconvoy.workers.git.source import Source, open_commits
from codeconvoy.workers.meetings.pull_requests import name_meetings
from codeconvoy.workers.project_settings.choice import directory_check
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.merge_checks import (
    CheckOrigin,
    MergeCheck,
    ResultSettings,
    read_result_settings,
    select_merge_checks,
)
from codeconvoy.workers.result.passes import passed_commits


def plan_retest(
    work: PullRequestWork, retest: Retest, last: Retest | None, priority: int, cache: Path
) -> RetestAsked:
    """Merge a pull request with its base and those ahead of it, and return the request for its check.

    If no runner is needed, the record has the outcome already: for example, if the merge conflicts, or if
    these files have passed the check before.

    Raises:
        Unavailable: the git server can't be reached.
    """
    try:
        source = open_commits(work.view.base.repository, [retest.base, *retest.heads], cache)
        settings = _read_settings(work, source)
        merged = merge_in_order(source.repo, retest.base, retest.heads)
        # The first parent is the base with the pull requests that are ahead of this one.
        onto = str(source.repo[merged].peel(pygit2.Commit).parent_ids[0]) if merged else ""
        meetings = name_meetings(source.repo, retest.head, onto) if onto else ""
    except BadInput as error:
        return _without_verdict(retest, error)
    if merged is None:
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.CONFLICT))
    if meetings:  # no check can judge them: each side tests only its own feature
        return RetestAsked(
            retest=replace(retest, outcome=RetestOutcome.FAILED, meetings=meetings[:REASON_CHARS])
        )
    selected = select_merge_checks(source.repo, retest.base, merged, [settings])
    if invalid := next(iter(selected.invalid.values()), None):
        return _without_verdict(retest, invalid)
    if not selected.checks:
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.NO_CHECK))
    tree = read_tree_id(source.repo, merged)
    conditions = [check.conditions for check in selected.checks]
    retest = replace(retest, subject=ids.sha256(msgspec.json.encode((tree, conditions))))
    if reused := reuse_run(last, retest):
        return RetestAsked(retest=reused)
    specs = (check.spec for check in selected.checks)
    has_passed = all(retest.head in passed_commits(work.view, work.jobs[::-1], spec) for spec in specs)
    if has_passed and tree == read_tree_id(source.repo, retest.head):
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.PASSED))
    checks = _list_compared(selected.checks, settings.choice.commit)
    return RetestAsked(retest=retest, checks=checks, priority=priority)


def _without_verdict(retest: Retest, error: BadInput) -> RetestAsked:
    cause = f"{error.field}: {error.reason}"[:REASON_CHARS]
    return RetestAsked(retest=replace(retest, outcome=RetestOutcome.NOT_RUN, cause=cause))


def _list_compared(checks: Sequence[MergeCheck], control: str) -> tuple[DirectoryCheck, ...]:
    """Return the checks that can also run on the base. The runner finds the new and moved ones itself."""
    of_jobs = []
    of_folders = []
    for check in checks:
        compared = directory_check(check.spec.check, check.spec)
        if check.origin in (CheckOrigin.LATEST_JOB, CheckOrigin.EARLIER_JOB):
            of_jobs.append(compared)
        elif check.origin is CheckOrigin.FOLDER and check.moved_to is None:
            of_folders.append(replace(compared, control=control))
    if not of_jobs and all(check.directory for check in of_folders):
        # A runner takes the first check for a job's, and would not excuse a folder that the base fails.
        of_jobs.append(DirectoryCheck())
    return (*of_jobs, *of_folders)


def _read_settings(work: PullRequestWork, source: Source) -> ResultSettings:
    base = work.view.base
    # The pull request may bring settings in commits of the user. Those of its agents never count.
    taken = [base.commit, *(change.commit for change in work.changes if change.taken_from == base.ref)]
    known = [commit for commit in taken if commit in source.repo]
    files = SettingsFiles.merged(source.repo, [*known, source.commit])
    spec = work.spec
    files = files.with_earlier_edits(spec.given.uncommitted if spec.given else ())
    job = next(job for job in work.jobs if job.spec is spec)
    return read_result_settings(files, job, base, work.jobs, work.jobs)
