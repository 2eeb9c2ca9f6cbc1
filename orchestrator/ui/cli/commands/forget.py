"""`convoy forget`: erases a workspace."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.forget import (
    Known,
    check_alone,
    check_still,
    erase_caches,
    erase_log,
    erase_redis,
    erase_states,
    look,
)
from codeconvoy.orchestrator.fleet.addresses import find_connection
from codeconvoy.orchestrator.fleet.connection import kafka_settings
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.hosting.local.data_directory import has_history, is_up, locked_data
from codeconvoy.orchestrator.hosting.local.disk_use import cached_entries, clean_cache, needs_of
from codeconvoy.orchestrator.hosting.local.log_files import remove_logs
from codeconvoy.orchestrator.hosting.local.reservations import reserve, stop_lingering
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    not_empty,
    print_json,
    print_note,
    stderr,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, with_fleet
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.sandbox.scratch import remove_tree

DELETE_SECONDS = 60.0
"""The time limit for a local broker to set aside the partitions of deleted topics."""
_POLL_SECONDS = 0.1
_STATE_FIELDS = "fields of states in Redis"
_LABELS = {_STATE_FIELDS: "entries on its jobs and files in Redis"}
"""Plainer words for keys of the JSON output."""


def forget(
    workspace: Annotated[
        str,
        typer.Argument(
            help="The workspace's name, as in `convoy jobs -o json`.",
            callback=not_empty("WORKSPACE", "Name one, as `convoy jobs -o json` does"),
        ),
    ],
    topics: Annotated[
        bool,
        typer.Option(
            "--topics",
            help="Also delete all topics, if no other workspace uses them. Stop the fleet first.",
        ),
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Don't ask for confirmation.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Erase a workspace from Redis, and with --topics from Kafka.

    Kafka can't delete single records. Without --topics the workspace's records stay in Kafka, with a marker
    that keeps any rebuild from restoring them. A new job may use the workspace's name once its old result
    branch is deleted. With --topics, this machine's caches of repositories and a local fleet's logs are
    erased, too. Git branches and backups stay.

    ```sh
    convoy forget docutils-head-1a2b3c4d
    convoy forget docutils-head-1a2b3c4d --topics --yes
    ```
    """
    settings = load_settings()
    stop_lingering(settings, print_note)  # its processes hold states in memory
    if topics:
        _check_and_confirm(settings, workspace, topics=True, yes=yes)
        # A local fleet then consists of broker and Redis alone.
        with reserve(settings, (), print_note) if has_history(settings) else nullcontext():
            erased = with_fleet(partial(_erase_all, settings=settings), prepares=True)
        left = [*_erase_files(settings), "branches in git, backups, and files on other machines"]
    else:
        with stored_fleet(may_linger=False):  # or each of the two steps would start and stop a local fleet
            known = _check_and_confirm(settings, workspace, topics=False, yes=yes)
            erased = with_fleet(lambda fleet: _erase(fleet, known), may_linger=False)
        left = _remaining_lines(known)
    if output is Output.JSON:
        print_json({"workspace": workspace, "erased": erased, "left": left})
        return
    for name, value in erased.items():
        stdout().print(f"erased  {_LABELS.get(name, name)}: {value}")
    for line in left:
        stderr().print(f"left    {line}")


def _check_and_confirm(settings: Settings, workspace: str, *, topics: bool, yes: bool) -> Known:
    """Return what the fleet knows of a workspace, if it may be erased and the user agrees."""
    is_local = not settings.kafka and has_history(settings)
    known = with_fleet(lambda fleet: look(fleet, workspace), may_linger=False)
    check_still(known)
    if topics:
        check_alone(known, is_local=is_local)
        if is_local and is_up(settings.data):
            raise BadInput("--topics", f"a fleet is running in {settings.data}", "Stop it: convoy down")
        for group, usd in known.group_usd.items():
            print_note(f"Note: group {group} will no longer count the {dollars(usd)} that it has spent")
    what = f"workspace {plain(workspace)} and its {counted(len(known.jobs), 'job')}"
    if not yes:
        also = "ALL topics of this fleet will be deleted" if topics else "The records in Kafka will stay"
        typer.confirm(f"{also}. Erase {what} for good?", abort=True, err=True)
    return known


async def _erase(fleet: Fleet, known: Known) -> dict[str, Any]:
    return {
        # These go first, since only the states know the ids that an interrupted command needs again.
        "keys in Redis": await erase_caches(fleet, known),
        _STATE_FIELDS: await erase_states(fleet, known),
        "kept prompts and replies": await fleet.prompts().forget(known.workspace),
    }


async def _erase_all(fleet: Fleet, settings: Settings) -> dict[str, Any]:
    admin = BrokerAdmin(kafka_settings(settings, find_connection(settings).kafka))
    topics, groups = await asyncio.to_thread(erase_log, fleet, admin)
    keys = await erase_redis(fleet)
    if not settings.kafka:
        await asyncio.to_thread(_wait_for_deletion, settings.data, topics)
    return {"topics": len(topics), "consumer groups": len(groups), "keys in Redis": keys}


def _wait_for_deletion(data: Path, topics: Sequence[str]) -> None:
    """Wait until a local broker has renamed the folders of these topics, which are `TOPIC-PARTITION`."""
    deadline = time.monotonic() + DELETE_SECONDS
    while any(path.name.rpartition("-")[0] in topics for path in data.glob("kafka/logs/*")):
        if time.monotonic() > deadline:
            reason = f"it has not deleted the topics' files after {DELETE_SECONDS:.0f} s"
            raise Unavailable("Kafka", reason, "Erase them: convoy clean --history")
        time.sleep(_POLL_SECONDS)


def _erase_files(settings: Settings) -> Iterator[str]:
    """Erase this machine's files that may hold contents of the workspace. Yield what has to stay."""
    data = settings.data
    cache = settings.cache
    clean_cache(cache, needs_of((), data, cache))
    if kept := cached_entries(cache):
        folders = counted(len(kept), "folder")
        yield f"{folders} in {cache}, which running fleets use: stop those, and run `convoy clean`"
    if is_up(data):
        yield f"files in {data}, where a fleet is running: stop it, and run `convoy clean --history`"
    elif data.is_dir():
        with locked_data(data):
            # The broker would remove these only after a minute, and it has stopped.
            for folder in (*data.glob("kafka/logs/*-delete"), *data.glob("kafka/logs/*-stray")):
                remove_tree(folder)
            (data / "redis" / "dump.unreadable").unlink(missing_ok=True)
            remove_logs(data)
        if others := {path.name.rpartition("-")[0] for path in data.glob("kafka/logs/[!_]*-*/")}:
            topics = counted(len(others), "topic")
            yield f"{topics} of other prefixes, as before a migration: `convoy clean --history` erases them"


def _remaining_lines(known: Known) -> list[str]:
    """Return a line for each thing that only --topics erases."""
    left = ["branches in git, mirrors of repositories in CONVOY_CACHE, backups and logs of processes"]
    records = f"the records of {counted(len(known.jobs), 'job')} in Kafka, with the contents of files"
    left.append(f"{records}. They are marked as forgotten, but any Kafka client can read them")
    left.append("replies in Redis, kept so that no prompt is paid for twice: by default for up to 3 hours")
    for origin in map(plain, known.origins):
        left.append(f"earlier versions of its goals, which may show as pending again: convoy forget {origin}")
    if known.others:
        names = ", ".join(map(plain, known.others))
        left.append(f"the log can't be erased, since other workspaces are on it: {names}")
    else:
        left.append("no other workspace is on the log: run this again with --topics to erase it")
    return left
