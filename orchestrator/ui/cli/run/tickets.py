"""Runs `convoy tickets`: polls the forge for labelled issues, and prints what happens to each."""

import asyncio
import shlex
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager
from typing import Any

import typer
from cachetools import LRUCache
from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.client.tickets.fleet_log import FleetTickets
from codeconvoy.orchestrator.client.tickets.forges import OpenForges
from codeconvoy.orchestrator.client.tickets.intake import Intake, PollReport
from codeconvoy.orchestrator.client.tickets.plan import plan_intake
from codeconvoy.orchestrator.fleet.addresses import is_deployed, is_on_demand, read_connection
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind, report_costs, report_merging
from codeconvoy.orchestrator.job_file.pull_request_checks import check_ci_allowed, check_merge_allowed
from codeconvoy.orchestrator.service.expected_intakes import expect_intake
from codeconvoy.orchestrator.ui.cli.common import print_line, print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, with_fleet
from codeconvoy.orchestrator.ui.cli.intake_monitor import IntakeMonitor, find_checked_jobs
from codeconvoy.orchestrator.ui.cli.run.group import group_control, group_limits
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.group.record import NAME
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.workers.forge.ci_evidence import require_ci
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.git.writing.identity import read_identity

LOOK_SECONDS = 2.0
_REMEMBERED_LINES = 10_000


class TicketsCommand:
    """One run of `convoy tickets`. Creating it checks the repositories and the label on the forge."""

    def __init__(
        self,
        repositories: Sequence[str],
        label: str,
        limits: Mapping[str, Any],
        options: JobOptions,
        *,
        is_dry_run: bool,
    ) -> None:
        self._label = label
        self._limits = group_limits(limits)
        self._trusted = options.get("trust") or ()
        self._is_dry_run = is_dry_run
        self._control = group_control()
        group = GroupSpec(**self._limits, asked_usd=self._limits.get("usd", 0.0))
        self._plan = plan_intake(self._control, repositories, group, options, is_dry_run=is_dry_run)
        self._news = LRUCache[str, str](_REMEMBERED_LINES)
        self._problems: Mapping[str, str] = {}
        asyncio.run(self._check_repositories())

    def rehearse(self) -> None:
        async def poll(fleet: Fleet | None) -> PollReport:
            async with self._intake(fleet) as intake:
                return await intake.poll()

        report = with_fleet(poll) if self._control.may_have_jobs else asyncio.run(poll(None))
        self._end(report, "Nothing was submitted or posted.")

    def run(self, interval: int, metrics_port: int | None, *, is_once: bool) -> None:
        settings = self._control.settings
        metrics_port = _choose_port(metrics_port, settings)
        specs = [preview.spec for preview in self._plan.previews.values()]

        async def work(fleet: Fleet) -> PollReport:
            is_own_fleet = kind is not FleetKind.STANDING
            for spec in specs:
                check_ci_allowed(ci_of(spec), allows_ci=fleet.settings.allow_ci)
                check_merge_allowed(spec, allows_merge=fleet.settings.allow_merge)
                await report_costs(fleet, spec, self._control.on_note, is_own_fleet=is_own_fleet)
            report_merging(specs[0], self._control.on_note, is_own_fleet=is_own_fleet)
            steering = self._steering(fleet)
            if group := await steering.find():
                await steering.switch_merging(group, self._plan.wanted_specs(group))
                self._report_kept_budget(await steering.restate_intake(self._limits))
                if is_own_fleet and await steering.request_reports():  # it has missed what happened meanwhile
                    print_note("Looking at the pull requests…")
                    for pull in (await steering.read()).pulls:
                        if not await await_report(fleet, pull.workspace):
                            break
            async with self._intake(fleet) as intake:
                if not is_once:
                    monitor = IntakeMonitor(self._plan.owner, self._plan.group.name, interval, fleet.now())
                    with monitor.serving(settings.metrics_host, metrics_port):
                        await self._keep_polling(
                            fleet, intake, interval, monitor, has_metrics=metrics_port is not None
                        )
                report = await intake.poll()
                while is_own_fleet and report.backlog.is_busy(fleet.now()):  # it stops with this command
                    await _await_rest(intake, fleet, interval)
                    report = await intake.poll()
                return report

        with ExitStack() as stack:
            earlier = []
            if self._control.starts_workers and self._control.may_have_jobs:
                stack.enter_context(stored_fleet())
                earlier = with_fleet(self._open_specs)
            kind = stack.enter_context(self._control.attend_group([*specs, *earlier]))
            report = with_fleet(work)
        self._end(report, f"See: {self._status_command}" if report.backlog.group else "")

    def _report_kept_budget(self, group: GroupSpec) -> None:
        if group.asked_usd and group.asked_usd != group.usd:
            print_note(
                f"The budget stays at {dollars(group.usd)}: it was changed after you first passed "
                f"`--budget {group.asked_usd:g}`. "
                "To set another, start with a different --budget, or run: "
                f"convoy retry {self._group_argument} --budget DOLLARS"
            )

    @property
    def _status_command(self) -> str:
        return f"convoy status {self._group_argument}"

    @property
    def _group_argument(self) -> str:
        owner = self._plan.owner
        prefix = "" if owner == current_owner() else f"{owner}/"
        return shlex.quote(prefix + self._plan.group.name)

    async def _check_repositories(self) -> None:
        settings = self._control.settings
        async with OpenForges(self._plan.host) as forges:
            for repository, preview in self._plan.previews.items():
                await forges.check_label(repository, self._label)
                spec = preview.spec
                if (wanted := spec.pull_request) and wanted.ci and wanted.ci.merge:
                    forge = await forges.get(repository)
                    source = open_source(spec.repository, preview.commit, settings.cache)
                    if not spec.check:
                        await require_ci(forge, source, wanted.base, wanted.ci)
                    if self._control.starts_workers:  # a standing fleet has its own token and key
                        signs = bool(read_identity(settings.own_identity, source).signing)
                        rules = await forge.merge_rules(wanted.base)
                        try:
                            rules.check_start(wanted.ci.merge_method, signs=signs)
                        except BadInput as error:
                            raise BadInput(repository, error.reason, error.remedy) from error

    def _steering(self, fleet: Fleet) -> GroupSteering:
        return GroupSteering(fleet, self._plan.owner, self._plan.group.name)

    async def _open_specs(self, fleet: Fleet) -> list[JobSpec]:
        steering = self._steering(fleet)
        return await steering.open_specs() if await steering.find() else []

    @asynccontextmanager
    async def _intake(self, fleet: Fleet | None) -> AsyncIterator[Intake]:
        control = self._control
        async with OpenForges(self._plan.host) as forges:
            yield Intake(
                log=FleetTickets(fleet, self._plan, control.settings, control.on_note) if fleet else None,
                host=self._plan.host,
                forge_of=forges.get,
                repositories=list(self._plan.previews),
                merging=self._plan.merging,
                label=self._label,
                on_news=self._print_news,
                trusted=self._trusted,
                is_dry_run=self._is_dry_run,
            )

    async def _keep_polling(
        self, fleet: Fleet, intake: Intake, interval: int, monitor: IntakeMonitor, *, has_metrics: bool
    ) -> None:
        print_note(
            f"Polling {', '.join(intake.repositories)} for the label {self._label!r} every {interval} s. "
            f"For the table: {self._status_command}"
        )
        jobs = fleet.jobs()
        settings = self._control.settings
        own_fleet = read_connection(settings.data) if is_on_demand(settings) else None
        while own_fleet is None or own_fleet == read_connection(settings.data):  # a new one has other ports
            checked_jobs = set[str]()
            try:
                report = await intake.poll()
                if has_metrics:
                    await expect_intake(fleet, self._plan.owner, self._plan.group.name)
                    checked_jobs = await find_checked_jobs(jobs, report.backlog)
            except (ConvoyError, RedisError, OSError) as error:
                report = PollReport(
                    problems={"the poll has failed, and will be repeated": str(error)}, has_failed=True
                )
            self._print_problems(report)
            monitor.record(report, checked_jobs)
            await asyncio.sleep(interval)
        raise Unavailable("fleet", "it has stopped", "To continue the tickets, run this command again")

    def _print_news(self, name: str, line: str) -> None:
        if self._news.get(name) != line:
            self._news[name] = line
            print_line(f"{name}  {line}")

    def _print_problems(self, report: PollReport) -> None:
        for name, problem in report.problems.items():
            if self._problems.get(name) != problem:
                print_note(f"Warning: {name}: {problem}")
        self._problems = report.problems

    def _end(self, report: PollReport, advice: str) -> None:
        self._print_problems(report)
        stdout().print(
            f"{counted(report.issues, 'open issue')} with the label {self._label!r}. {advice}".strip()
        )
        if report.problems:
            raise typer.Exit(1)


def announce_intake(group: str, metrics_port: int | None, options: JobOptions) -> None:
    """Register this `convoy tickets` with a deployed fleet, before its first request to the forge.

    The fleet then expects the process, so that it is noticed if the process fails to start. Nothing is
    registered unless metrics are served.
    """
    settings = load_settings()
    if _choose_port(metrics_port, settings) is not None and is_deployed(settings) and NAME.fullmatch(group):
        owner = options.get("owner") or current_owner()
        with_fleet(lambda fleet: expect_intake(fleet, owner, group), prepares=True)


def _choose_port(given: int | None, settings: Settings) -> int | None:
    if given is None:
        return settings.metrics_port or None
    return given


async def _await_rest(intake: Intake, fleet: Fleet, seconds: int) -> None:
    """Wait until no ticket is busy, but at most until the next poll is due."""
    assert intake.log is not None, "it has a fleet"
    deadline = fleet.now() + 1000 * seconds
    while fleet.now() < deadline:
        await asyncio.sleep(LOOK_SECONDS)
        if not (await intake.log.read(())).is_busy(fleet.now()):
            return
