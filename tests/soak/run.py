"""Runs one soak from its start to its report."""

import logging
from collections.abc import Callable
from pathlib import Path

from codeconvoy.orchestrator.fleet import fleet as parts
from tests.soak.disk import mount_privately
from tests.soak.drive import Drive
from tests.soak.report import Report
from tests.soak.schedule import Kind, draw_faults
from tests.soak.testbed import testbed


def run(
    seed: int, minutes: float, directory: Path, say: Callable[[str], None], *, is_cluster: bool = False
) -> Report:
    """Strike a fleet with the faults of a seed.

    Args:
        seed: faults and jobs are drawn from it.
        minutes: how long there are new faults.
        directory: an empty one, for data and logs.
        say: is given a line for each fault and each audit.
        is_cluster: have three brokers, and kill one after the other: there are no other faults.

    Raises:
        Unavailable: Kafka or Redis can't be started.
    """
    # Clients report every connection that a fault has cut.
    logging.basicConfig(filename=directory / "soak.log", format="%(asctime)s %(name)s: %(message)s")
    report = Report(seed)
    if is_cluster:
        others = [kind for kind in Kind if kind is not Kind.BROKER_KILLED]
        report.left_out |= dict.fromkeys(others, "three brokers")
    elif reason := mount_privately():
        report.left_out[Kind.DISK_FULL] = reason
    say(f"seed {seed}, {minutes:g} min, in {directory}")
    has_disks = Kind.DISK_FULL not in report.left_out
    with testbed(directory, has_disks=has_disks, is_cluster=is_cluster) as started:
        faults = draw_faults(seed, [Kind(kind) for kind in report.left_out])

        async def drive(fleet: parts.Fleet) -> None:
            await Drive(started, fleet, report, say).run(directory, faults, 60 * minutes)

        started.fleet.ask(drive)
    return report
