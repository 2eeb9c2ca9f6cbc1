"""A backlog on its way to main: a person approves in bursts, and colleagues merge their own work.

python -m tests.simulation.merge_queue    prints the figures behind docs/design/performance.md
"""

import asyncio
from random import Random
from statistics import mean

from tests.support.worlds.pull_world import KilledError
from tests.support.worlds.queue_world import SUITE_SECONDS, QueueWorld, Work, passes

STEP_SECONDS = 60
BURST = 5
MINUTES_OF_A_TICKET = 240
"""The simulation fails if the backlog takes longer than this for each ticket."""


class BacklogWorld(QueueWorld):
    def __init__(
        self,
        seed,
        tickets,
        most_open,
        *,
        changelog=0.8,
        clashes=False,
        kills=0.0,
        shuns_conflicts=False,
        **rules,
    ):
        super().__init__(**rules)
        self.random = Random(seed)
        self.tickets = tickets
        self.most_open = most_open
        self.changelog = changelog
        self.clashes = clashes
        self.kills = kills
        self.shuns_conflicts = shuns_conflicts
        """The reviewer leaves a conflict to the fleet, unless that asks for the approval first."""
        self._answered = {}

    def after_effect(self):
        if self.random.random() < self.kills:
            self.restart()
            raise KilledError

    def drain(self, burst_minutes=60, colleague_minutes=0):
        asyncio.run(self._play(burst_minutes, colleague_minutes))
        assert len(self.merged) == self.tickets, [pull.report.detail for pull in self.open_pulls]
        assert all(map(passes, self.trees.values()))
        self.counts["statuses"] = sum(len(pull.statuses) for pull in self.pulls.values())
        return {name: count / self.tickets for name, count in self.counts.items()}

    async def _play(self, burst_minutes, colleague_minutes):
        for minute in range(self.tickets * MINUTES_OF_A_TICKET):
            self._fill_up()
            if not self.open_pulls:
                return
            if minute % burst_minutes == 0:
                self.attend()
            if colleague_minutes and self.random.random() < 1 / colleague_minutes:
                self.commit(Work(f"colleague {minute}"))
            if not self.ci.merge and (green := [pull for pull in self.open_pulls if pull.looks_mergeable]):
                self.random.choice(green).squash()
            await self.pass_time(60, STEP_SECONDS)

    def _fill_up(self):
        while len(self.pulls) < self.tickets and len(self.open_pulls) < self.most_open:
            line = "CHANGELOG.md" if self.random.random() < self.changelog else ""
            is_clashing = self.clashes and len(self.pulls) % 10 == 3 and self.open_pulls
            self.offer(line, self.open_pulls[-1].name if is_clashing else "")

    def attend(self):
        """Approve some new ones, and those for which the fleet has asked again."""
        green = [pull for pull in self.open_pulls if self._is_reviewable(pull)]
        new = [pull for pull in green if not pull.read]
        again = [pull for pull in green if _count_requests(pull) > self._answered.get(pull.name, 0)]
        for pull in (*self.random.sample(new, min(BURST, len(new))), *again):
            self._answered[pull.name] = _count_requests(pull)
            pull.approve()

    def _is_reviewable(self, pull):
        if pull.is_draft or (self.has_ci and not pull.has_passed("tests")):
            return False
        if self.shuns_conflicts and self.merge_all(self.tip, [pull.head]) is None:
            return "is updated once it is accepted" in pull.report.detail
        return True

    @property
    def minutes_to_merge(self):
        return mean(pull.merged_at - pull.accepted_at for pull in self.pulls.values()) / 60_000

    @property
    def serial_minutes(self):
        """The same mean for a queue that runs one suite after the other, and a second for each conflict.

        It gets the same first approvals. It needs no further one, and colleagues never void its runs.
        """
        free_at = 0
        waits = []
        for pull in sorted(self.pulls.values(), key=lambda pull: pull.accepted_at):
            suites = 2 if len(pull.jobs) > 1 else 1
            free_at = max(free_at, pull.accepted_at) + suites * 1000 * SUITE_SECONDS
            waits.append(free_at - pull.accepted_at)
        return mean(waits) / 60_000


def _count_requests(pull):
    return len([reply for reply in pull.replies if "convoy:reply again-" in reply])


def print_table():
    names = ("checks", "CI runs", "dismissed approvals", "statuses")
    print(
        "--merge",
        "changelog",
        "dismisses",
        "shuns conflicts",
        "open",
        *names,
        "minutes",
        "serial minutes",
        sep=" | ",
    )
    for merges, changelog, dismisses, shuns in (
        (True, 0, True, False),
        (True, 0.8, False, False),
        (True, 0.8, True, False),
        (True, 0.8, True, True),
        (False, 0.8, True, False),
    ):
        for most_open in (5, 20, 50):
            world = BacklogWorld(
                1,
                60,
                most_open,
                merges=merges,
                changelog=changelog,
                dismisses=dismisses,
                shuns_conflicts=shuns,
            )
            each = world.drain(burst_minutes=30, colleague_minutes=240)
            counts = (f"{each.get(name, 0):.2f}" for name in names)
            times = (round(world.minutes_to_merge), round(world.serial_minutes))
            print(merges, changelog, dismisses, shuns, most_open, *counts, *times, sep=" | ", flush=True)


if __name__ == "__main__":
    print_table()
