"""Plans a retest: it has the checks that `convoy apply` would run, with the settings of the base."""

from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.fixes import PullRequestWork
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import RetestAsked
from codeconvoy.schemas.pull_records import Retest, RetestOutcome
from codeconvoy.schemas.pull_request.record import REASON_CHARS
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.source import Source, open_source
from codeconvoy.workers.project_settings.choice import SettingsChoice, choose_settings, directory_check
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.directories import held_to, present_job, present_jobs
from codeconvoy.workers.result.passes import passed_commits


def plan_retest(work: PullRequestWork, retest: Retest, priority: int, cache: Path) -> RetestAsked:
    """Return the request for a runner. It has its outcome already if nothing needs to run.

    Raises:
        Unavailable: the git server can't be reached.
    """
    try:
        source = open_source(work.view.base.repository, retest.base, cache)
        choice = _choose_checks(work, source)
    except BadInput as error:
        cause = f"{error.field}: {error.reason}"[:REASON_CHARS]
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.NOT_RUN, cause=cause))
    if not choice.of_jobs:
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.NO_CHECK))
    specs = [*choice.of_jobs.values(), *choice.of_folders.values()]
    has_passed = all(retest.head in passed_commits(work.view, work.jobs[::-1], spec) for spec in specs)
    if has_passed and contains(source.repo, retest.head, retest.base):
        return RetestAsked(retest=replace(retest, outcome=RetestOutcome.PASSED))
    first = specs[0]
    checks = directory_check(first.check, first), *choice.checks_besides(first.directory, with_folders=True)
    return RetestAsked(retest=retest, checks=checks, priority=priority)


def _choose_checks(work: PullRequestWork, source: Source) -> SettingsChoice:
    base = work.view.base
    # The pull request may bring settings in commits of the user. Those of its agents never count.
    taken = [base.commit, *(change.commit for change in work.changes if change.taken_from == base.ref)]
    known = [commit for commit in taken if commit in source.repo]
    files = SettingsFiles.merged(source.repo, [*known, source.commit])
    spec = work.spec
    files = files.with_earlier_edits(spec.given.uncommitted if spec.given else ())
    job = next(job for job in work.jobs if job.spec is spec)
    own = present_job(files, job, held_to(spec, base, work.jobs))
    return choose_settings(files, own, present_jobs(files, work.jobs).values())
