"""Has a coding agent write the settings that `convoy init` could not detect."""

import uuid
from dataclasses import dataclass

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.job_of_goals import StartingPoint, job_of_goals, with_defaults
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.command_text import readable
from codeconvoy.orchestrator.ui.cli.common import Output, print_note
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.run.job import run_spec
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.life_cycle.project_setup import setup_key
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup, SetupRequest
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.job_projection.job_search import earlier_setup
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults
from codeconvoy.workers.result.identity import RepositoryIdentity


def describe_budget(usd: float | None) -> str:
    if usd is None:
        return "with the default budget"
    return f"with a budget of {dollars(usd)}" if usd else "without a budget"


@dataclass(frozen=True, slots=True)
class AgentOffer:
    """The offer of `convoy init` to let a coding agent write convoy.toml.

    The agent costs money, so it runs only with the user's consent.
    """

    start: StartingPoint
    chosen: JobDefaults
    """The agent, its model and the budget."""
    replaced: ProjectSettings | None
    """With --force, the settings of the user's file; they are empty if there is no file."""
    is_agreed: bool
    may_ask: bool

    def is_taken(self, shortfall: str) -> bool:
        if not (self.is_agreed or self.may_ask):
            return False
        cause = readable(shortfall).partition("\n")[0]
        print_note(f"Detection falls short: {cause}")
        question = f"Let {self.chosen.agents[0]} write the settings, {describe_budget(self.chosen.budget)}?"
        return self.is_agreed or typer.confirm(question, err=True)

    def has_kept_settings(self) -> bool:
        if not terminal_control().may_have_jobs:
            return False
        key = setup_key(replace(self._spec(self.chosen, ""), owner=current_owner()))
        return with_fleet(lambda fleet: earlier_setup(fleet.jobs(), key, self.replaced)) is not None

    def run(self, detected: JobDefaults, shortfall: str) -> ProjectSetup:
        """Run and watch a job in which an agent finds the project's settings, and return those.

        `detected` are the settings so far, and `shortfall` is what is wrong with them. If such a job is
        running already, it is watched first. Exit with 1 unless the job succeeds.
        """
        spec = self._spec(detected, shortfall)
        if (running := _open_setup(spec)) and running.spec and running.spec.setup:
            commit = open_source(spec.repository, spec.ref, load_settings().cache).commit
            budget = describe_budget(running.spec.budget.usd)
            print_note(f"Job {running.job_id[:SHORT_ID]} is already setting this project up, {budget}")
            setup, tried_commit = _watch(running.spec, running.job_id)
            has_seen_file = self.replaced in (None, ProjectSettings(), running.spec.setup.replaced)
            if tried_commit == commit and has_seen_file:
                return setup
            print_note("The project has changed since that job began, so it needs another trial")
        return _watch(spec)[0]

    def _spec(self, detected: JobDefaults, shortfall: str) -> JobSpec:
        repository = RepositoryIdentity(self.start.repository)
        request = SetupRequest(
            detected=ProjectSettings.of(detected),
            shortfall=PATTERN_REDACTOR(readable(shortfall)),
            replaced=self.replaced,
            main_worktree=repository.name if repository.is_linked_worktree else "",
        )
        chosen = self.chosen
        without_commands = JobDefaults(agent=chosen.agents[0], model=chosen.model, budget=chosen.budget)
        spec = job_of_goals(
            self.start,
            [f"Write {FILE_NAME}"],
            workspace=f"setup-{uuid.uuid4().hex[:SHORT_ID]}",  # without any pending result
            plan=True,
        )
        spec = with_defaults(spec, without_commands)
        return replace(spec, setup=request, given=GivenSettings(names=CHECK_SETTINGS))


def _watch(spec: JobSpec, job_id: str = "") -> tuple[ProjectSetup, str]:
    """Return the settings that a job finds, and the commit on which it has tried them."""
    job = run_spec(spec, Output.TEXT, job_id=job_id, has_own_summary=True)
    assert job.setup is not None, "the job has succeeded"
    assert job.imported is not None, "the trial follows the import"
    print_note(f"The settings have passed their trial. The job has cost {dollars(job.ledger.total.usd)}")
    return job.setup, job.imported.commit


def _open_setup(spec: JobSpec) -> JobState | None:
    """Return the job of an earlier `convoy init` in this folder, if its user has left it running."""
    if not terminal_control().is_working:
        return None
    here = (current_owner(), spec.repository, spec.directory)
    for job in with_fleet(lambda fleet: fleet.jobs().recent(ended=0)):
        is_init = job.spec and job.spec.setup and not job.spec.group
        is_here = job.spec and (job.spec.owner, job.spec.repository, job.spec.directory) == here
        if is_init and is_here and job.status is JobStatus.RUNNING and job.ends_as is None:
            return job
    return None
