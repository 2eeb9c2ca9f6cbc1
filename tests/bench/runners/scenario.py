"""Measures the cases for this version, for an earlier one and for a serial queue, and compares them.

    python -m tests.bench runners --cases one,three-split --contenders now,serial --side-by-side 2

Fleets mostly sleep, so several can run side by side. They start in groups, and no job of a group begins until
all its fleets are up. The case `quick` measures CPU time, so its fleets always run alone.
"""

import argparse
import compileall
import statistics
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import batched

import psutil

from tests.bench.figures import Figure, Wrong
from tests.bench.runners.cases import CASES, SUITE_SECONDS, Case, Measured, compute_serial_queue
from tests.bench.runners.fleet import CaseFleet, start_fleet
from tests.bench.testbed import BenchTestbed, cpu_seconds, descendants_cpu
from tests.bench.user import CONVOY
from tests.soak.teams.release import Release
from tests.support.pages import ROOT

EARLIER = "3c435aebc"
"""The last release in which one runner did all checks of a workspace."""
NOW, SERIAL = "now", "serial"
CONTENDERS = (NOW, EARLIER, SERIAL)
STAGGER_SECONDS = 3.7
"""The time between the starts of a group's jobs. Otherwise all their agents would end in the same moments."""

type Entry = tuple[str, str]
"""The name of a case, and a contender."""


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("for `runners`")
    for flag, known in (("--cases", CASES), ("--contenders", CONTENDERS)):
        group.add_argument(flag, type=_some_of(known), metavar="A,B", help=f"some of {', '.join(known)}")
    group.add_argument("--suite-seconds", type=float, metavar="S", help=f"default: {SUITE_SECONDS:g}")
    group.add_argument("--side-by-side", type=int, default=1, metavar="N", help="fleets that run at once")


def _some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")).difference(known):
            raise argparse.ArgumentTypeError(f"unknown name '{min(unknown)}'; choose from {', '.join(known)}")
        return [name for name in known if name in text.split(",")]

    return parse


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Yield the figures of the first contender, each beside those of the others."""
    options = testbed.options
    names = options.cases or (CASES if testbed.scale else ["three-split"])
    cases = {name: CASES[name].sized(testbed.scale, options.suite_seconds) for name in names}
    contenders = options.contenders or CONTENDERS
    commands = {name: _install(testbed, name) for name in contenders if name != SERIAL}
    entries = [(name, contender) for name in cases for contender in commands]
    alone = [entry for entry in entries if cases[entry[0]].is_quick]
    groups = [*batched((one for one in entries if one not in alone), options.side_by_side, strict=False)]
    results: dict[Entry, Measured | None] = {}
    for group in (*groups, *zip(alone, strict=True)):
        with ExitStack() as stack:
            fleets = {
                (name, contender): stack.enter_context(start_fleet(testbed, cases[name], commands[contender]))
                for name, contender in group
            }
            for fleet in fleets.values():
                fleet.wait_for_runners()
            results |= _run_jobs(testbed, fleets)
    for name, case in cases.items():
        measured = {one: found for one in commands if (found := results[name, one])}
        if SERIAL in contenders:
            measured[SERIAL] = compute_serial_queue(case)
        yield from _compare(name, case, measured)
    if failed := [" on ".join(entry) for entry, found in results.items() if found is None]:
        raise Wrong(f"no figures for {', '.join(failed)}; the reasons are in the progress output")


def _install(testbed: BenchTestbed, contender: str) -> Sequence[str]:
    """Return a version's command. Its source is compiled, so that no job pays for that."""
    if contender == NOW:
        command, source = [str(CONVOY)], ROOT
    else:
        command = Release(testbed.directory / contender, contender).argv("earlier")
        source = testbed.directory / contender / "codeconvoy"
    for package in ("orchestrator", "schemas", "workers"):
        compileall.compile_dir(source / package, quiet=1)
    return command


def _run_jobs(testbed: BenchTestbed, fleets: Mapping[Entry, CaseFleet]) -> dict[Entry, Measured | None]:
    """Run a job on each fleet. One that goes wrong has no result, and the others go on."""

    def run(position: int, entry: Entry) -> Measured | None:
        time.sleep(position * STAGGER_SECONDS)
        fleet, label = fleets[entry], " on ".join(entry)
        testbed.say(f"{label}: the job begins")
        began = time.monotonic()
        try:
            measured = _run_with_cpu(fleet) if fleet.case.is_quick else fleet.run_job()
        except Wrong as error:
            testbed.say(f"WRONG: {label}: {error}")
            return None
        finally:
            for command in fleet.timeline.runs("install", "suite", "recheck"):
                ending = {None: "stopped", 0: "passed"}.get(command.status, "failed")
                times = f"{command.start - began:6.1f} to {command.end - began:6.1f} s"
                testbed.say(f"{label}: {times}  {command.kind} {ending}")
        waits = " ".join(f"{wait:.1f}" for wait in measured.waits)
        testbed.say(f"{label}: job {measured.job:.0f} s, commands {measured.commands:.0f} s, waits {waits} s")
        return measured

    # The pool is not waited for after Ctrl-C, so that the fleets are stopped at once.
    pool = ThreadPoolExecutor(len(fleets))
    try:
        return dict(zip(fleets, pool.map(run, range(len(fleets)), fleets), strict=True))
    finally:
        pool.shutdown(wait=False)


def _run_with_cpu(fleet: CaseFleet) -> Measured:
    """Run a job while no other fleet is up, so that all further children of this process are servers."""
    members = {member.pid for member in fleet.fleet.members.values()}
    servers = [child.pid for child in psutil.Process().children() if child.pid not in members]
    all_before, servers_before = descendants_cpu(), cpu_seconds(servers)
    measured = fleet.run_job()
    servers_cpu = cpu_seconds(servers) - servers_before
    return measured._replace(fleet_cpu=descendants_cpu() - all_before - servers_cpu, servers_cpu=servers_cpu)


def _compare(name: str, case: Case, measured: Mapping[str, Measured]) -> Iterator[Figure]:
    if not measured:
        return
    subject, *baselines = measured
    title = name if subject == NOW else f"{name} on {subject}"
    median = statistics.median(measured[subject].waits)
    how = f"{case.describe()}. The serial queue is computed, without any overhead or trial run"
    yield Figure(f"{title}: median wait", median, "s", "one suite", case.suite_seconds, case.aim, True, how)
    quantities = {contender: _list_quantities(case, one) for contender, one in measured.items()}
    for (quantity, unit), value in quantities[subject].items():
        others = [one for one in baselines if (quantity, unit) in quantities[one]]
        if not others:
            yield Figure(f"{title}: {quantity}", value, unit)
        for other in others:
            has_aim = case.is_quick and other == EARLIER and quantity in ("the job", "CPU of the fleet")
            baseline = quantities[other][quantity, unit]
            yield Figure(f"{title}: {quantity}", value, unit, other, baseline, 1.0 if has_aim else None, True)


def _list_quantities(case: Case, measured: Measured) -> dict[tuple[str, str], float]:
    quantities = {
        ("median wait", "suites"): statistics.median(measured.waits) / case.suite_seconds,
        ("longest wait", "suites"): max(measured.waits) / case.suite_seconds,
        ("the job", "s"): measured.job,
        ("all commands", "s"): measured.commands,
        ("CPU of the fleet", "s"): measured.fleet_cpu,
        ("CPU of Kafka and Redis", "s"): measured.servers_cpu,
    }
    return {key: value for key, value in quantities.items() if value is not None}
