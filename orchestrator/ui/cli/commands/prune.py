"""`convoy prune`: deletes the records of jobs and workspaces that were finished long ago."""

import asyncio
import signal
from collections import Counter
from typing import Annotated

import typer
from rich.console import Console

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.forget import own_topics
from codeconvoy.orchestrator.admin.pruning.completion import complete_interrupted
from codeconvoy.orchestrator.admin.pruning.prune import check_deletable, prune
from codeconvoy.orchestrator.admin.pruning.report import PruneReport, report_of
from codeconvoy.orchestrator.admin.pruning.survey import FleetSurvey
from codeconvoy.orchestrator.admin.pruning.watch import clean_own_cache
from codeconvoy.orchestrator.fleet.addresses import find_connection
from codeconvoy.orchestrator.fleet.connection import kafka_settings
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_note, stderr, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.schemas.options.values import parse_duration

LISTED = 20
"""The most lines of one kind; `-o json` has all."""


def prune_history(
    older_than: Annotated[
        str,
        typer.Option(
            "--older-than", metavar="DURATION", help="How long work must have been finished, such as 90d."
        ),
    ],
    give_up: Annotated[
        bool,
        typer.Option(
            "--give-up",
            help="Also delete old pending results whose branches git keeps, and old stopped tickets.",
        ),
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would be deleted.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Don't ask for confirmation.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Delete finished work from Kafka, Redis and the caches.

    Open jobs, pending results, open pull requests, the budgets of groups and today's spending stay. Kafka
    can delete only the beginning of a partition, so a record that stays also keeps all later ones. The
    command names the work that does so. The fleet keeps running, and git branches stay.

    ```sh
    convoy prune --older-than 90d --dry-run
    convoy prune --older-than 90d --yes
    convoy prune --older-than 30d --give-up
    ```
    """
    seconds = parse_duration(older_than, "--older-than")
    settings = load_settings()

    async def work(fleet: Fleet) -> PruneReport:
        admin = BrokerAdmin(kafka_settings(settings, find_connection(settings).kafka))
        topics = own_topics(fleet.topics, await asyncio.to_thread(admin.topics, f"{fleet.topics.prefix}."))
        if not dry_run:
            await asyncio.to_thread(check_deletable, admin, topics)
            await complete_interrupted(fleet, print_note)
        print_note(f"Reading {counted(len(topics), 'topic')}…")
        before = round(max(1, fleet.now() - 1000 * seconds))
        survey = FleetSurvey(fleet, topics, before, print_note, gives_up=give_up)
        await survey.update()
        plan = survey.plan()
        report = report_of(survey, plan, dry_run=True)
        if dry_run:
            return report
        if not yes:
            _show(report, stderr())
            _confirm()
        plan = await prune(survey, plan, admin, print_note)
        await clean_own_cache(fleet, settings.data, survey.before)
        return report_of(survey, plan, dry_run=False)

    report = with_fleet(work, writes=True, may_linger=False)
    if output is Output.JSON:
        print_json(report)
    else:
        _show(report, stdout())


def _confirm() -> None:
    # The event loop's handler of Ctrl-C would leave the question waiting.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        typer.confirm("Delete this, and unused caches, for good?", abort=True, err=True)
    finally:
        signal.signal(signal.SIGINT, handler)


def _show(report: PruneReport, console: Console) -> None:
    verb = "Would delete" if report.dry_run else "Deleted"
    work = f"{counted(len(report.workspaces), 'workspace')}, {counted(report.jobs, 'job')}"
    console.print(f"{verb} {work} and {counted(sum(report.records.values()), 'record')}.")
    held = Counter[str]()
    for part in report.held_back:
        held[f"{part.by}. {part.remedy}"] += part.records
    sections = {
        "delete" if report.dry_run else "deleted": report.workspaces,
        "give up" if report.dry_run else "given up": [
            f"{place}; the branch stays" for place in report.given_up
        ],
        "kept": [f"{kept.workspace}: {kept.reason}" for kept in report.kept],
        "held back": [f"{counted(count, 'record')} in Kafka: {by}" for by, count in held.most_common()],
    }
    for label, lines in sections.items():
        for line in lines[:LISTED]:
            console.print(f"{label:<10} {plain(line)}", soft_wrap=True)
        if len(lines) > LISTED:
            console.print(f"{label:<10} and {len(lines) - LISTED} more: see -o json")
