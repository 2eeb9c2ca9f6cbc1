"""Runs a fleet under load for a while, strikes it with faults, and audits it: what `make soak` calls.

    python -m tests.soak --minutes 10 --seed 7

Faults and jobs are drawn from the seed. With `--brokers 3` one broker after the other is killed, and nothing
else is done. With `--scaling`, workers come and go and Redis fails over, while coding agents work. With
`--own-fleet`, the fleet that `convoy run` starts has to recover without help. With `--owners`, three owners
share a fleet and its ceilings. With `--hosts`, two hosts and their git server get each of their faults once,
however many minutes that takes. With `--tickets`, twelve issues on a Gitea go to their end. With `--teams`,
the fleet of two teams is upgraded from the release before, gets pools, and is pruned.

The exit status is 1 if anything was lost, doubled, half visible or standing still, or if there was no fault
or no audit; the logs of the run are kept then.
"""

import argparse
import json
import shutil
import sys
import time
from functools import partial
from pathlib import Path
from random import SystemRandom
from tempfile import mkdtemp

from rich.console import Console

from codeconvoy.orchestrator.hosting.processes.stop_signals import terminating
from codeconvoy.schemas.errors import ConvoyError
from tests.soak.backlog.scenario import run_backlog
from tests.soak.hosts.scenario import run_hosts
from tests.soak.own_fleet import run_own_fleet
from tests.soak.owners import run_owners
from tests.soak.run import run
from tests.soak.scaling import run_scaling
from tests.soak.teams.scenario import run_teams


def main() -> int:
    """Run it; answers the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0, help="default: 10")
    parser.add_argument("--seed", type=int, default=SystemRandom().randrange(10**6), help="default: drawn")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    scenario = parser.add_mutually_exclusive_group()
    scenario.add_argument("--brokers", type=int, choices=(1, 3), default=1, help="default: 1")
    scenario.add_argument("--scaling", action="store_true", help="scale workers instead of killing parts")
    scenario.add_argument("--own-fleet", action="store_true", help="strike the fleet of `convoy run`")
    scenario.add_argument("--owners", action="store_true", help="three owners spend up to the ceilings")
    scenario.add_argument("--hosts", action="store_true", help="hosts fall sick, and the git server fails")
    scenario.add_argument(
        "--tickets", action="store_true", help="labelled issues become merged pull requests"
    )
    scenario.add_argument("--teams", action="store_true", help="a rolling upgrade, then pools and pruning")
    given = parser.parse_args()
    console = Console(stderr=given.output == "json")
    began = time.monotonic()
    directory = Path(mkdtemp(prefix="convoy-soak-"))

    def say(line: str) -> None:
        at = f"{time.monotonic() - began:6.0f} s"
        console.print(f"{at}  {line}", markup=False, highlight=False, soft_wrap=True)

    try:
        with terminating():
            soak = run_scaling if given.scaling else partial(run, is_cluster=given.brokers > 1)
            soak = run_own_fleet if given.own_fleet else soak
            soak = run_owners if given.owners else soak
            soak = run_hosts if given.hosts else soak
            soak = run_backlog if given.tickets else soak
            soak = run_teams if given.teams else soak
            report = soak(given.seed, given.minutes, directory, say)
    except ConvoyError as error:
        print(error, file=sys.stderr)
        return 2
    if given.output == "json":
        print(json.dumps(report.as_json()))
    else:
        report.show(console)
    if report.violations or not (report.faults and report.audits):
        say(f"logs are in {directory}; repeat it with SEED={given.seed}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
