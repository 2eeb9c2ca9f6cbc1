"""`convoy pr fix`: gives the feedback on a pull request to the agents that wrote it."""

import asyncio
import math
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Annotated, Any, TypeVar

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.publish import NOT_PUBLISHED, publish
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback, read_feedback
from codeconvoy.orchestrator.actions.pull_requests.fixes import (
    PullRequestWork,
    find_workspace,
    plan_fix,
    plan_merge,
    read_work,
)
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.ui.cli.arguments import VerboseOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    not_empty,
    print_json,
    print_note,
    stdout,
    stored_fleet,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.group_names import named_group
from codeconvoy.orchestrator.ui.cli.pr_options import AllowCiOption, TrustOption
from codeconvoy.orchestrator.ui.cli.run_job import run_spec
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, PullRequestSpec
from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.workers.git.forge.api import SERVICE, ForgeRefusal
from codeconvoy.workers.git.forge.connect import open_forge, require_host
from codeconvoy.workers.git.forge.hosts import ForgeHost
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest

WATCH_USD = 10.0
"""The budget of a watch whose job has none."""
OUTAGE_SECONDS = 2 * 3_600.0
"""How long a watch waits for the forge. GitHub's rate limit starts again after an hour."""

T = TypeVar("T")


def fix(
    pull_request: Annotated[
        str | None,
        typer.Argument(
            metavar="[PR]",
            help="The pull request's number or URL, or a group's name. Default: the latest.",
            callback=not_empty("PR", "Give its number or URL"),
        ),
    ] = None,
    watch: Annotated[bool, typer.Option("--watch", help="Continue until it is merged or closed.")] = False,
    budget: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="DOLLARS",
            help="For all fixes; 0: no limit. Default: as for the job, or else 10 with --watch.",
        ),
    ] = None,
    rounds: Annotated[int, typer.Option(min=1, metavar="N", help="The most jobs to start for fixes.")] = 5,
    interval: Annotated[
        float,
        typer.Option(min=1, max=3_600, metavar="SECONDS", help="The time between two polls of the forge."),
    ] = 30,
    trust: TrustOption = None,
    allow_ci_changes: AllowCiOption = False,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Have agents fix the review comments and failed CI results of a pull request.

    A comment on a line goes to the agent that wrote the line, in its own conversation. The fix passes the
    job's reviews and check, is pushed, and the comment gets a reply. With --watch, the base is merged
    into the pull request whenever the two conflict. The pull request itself is never merged.

    The exit code is 0 if nothing is left to fix or the pull request has ended, else 1.

    ```sh
    convoy pr fix
    convoy pr fix 17 --watch --budget 20
    ```
    """
    if not all(map(math.isfinite, (budget or 0, interval))):
        bad_flag = "--budget" if math.isfinite(interval) else "--interval"
        raise BadInput(bad_flag, "it is not a number", "Give one")
    fixers: list[_Fixer] = []

    def fix_one(workspace: str = "") -> None:
        with stored_fleet(writes=True):
            work = with_fleet(lambda fleet: _find(fleet, pull_request, workspace))
            usd = budget if budget is not None else _default_budget(work.spec, is_watch=watch)
            host = require_host(work.link.repository, os.environ)
            fixer = _Fixer(work, host, usd, rounds, tuple(trust or ()), allow_ci_changes, output, is_verbose)
            if budget:
                fixer.spent_elsewhere = _used_of(budget, fixers)
            fixers.append(fixer)
            if not watch:
                fixer.fix_all()
        if watch:  # a fleet on demand runs only while there is work
            fixer.watch(interval)
        fixer.report()

    with named_group(pull_request, output) as group:
        if group is None:
            fix_one()
        elif watch:
            raise BadInput("--watch", "it follows one pull request", "Give its URL, or leave out --watch")
        else:
            group.fix(fix_one)


async def _find(fleet: Fleet, wanted: str | None, workspace: str) -> PullRequestWork:
    return await read_work(fleet, workspace or await find_workspace(fleet, wanted))


def _used_of(budget: float, fixers: Sequence["_Fixer"]) -> float:
    """Return the dollars that are gone. A job that runs out leaves a rest, which pays for no further job."""
    if any(fixer.has_run_out for fixer in fixers):
        return budget
    return sum(fixer.spent for fixer in fixers)


def _default_budget(spec: JobSpec, *, is_watch: bool) -> float:
    return spec.budget.usd or (WATCH_USD if is_watch else 0.0)


@dataclass(slots=True)
class _Fixer:
    """The command's work on one pull request."""

    work: PullRequestWork
    host: ForgeHost
    usd: float
    max_rounds: int
    trusted: Sequence[str]
    allow_ci_changes: bool
    output: Output
    is_verbose: bool = False
    state: PullRequestState = PullRequestState.OPEN
    rounds: int = 0
    spent: float = 0.0
    spent_elsewhere: float = 0.0
    """The part of `usd` that the other pull requests of a group have used."""
    has_run_out: bool = False
    """The latest job has ended for lack of money."""
    replied: set[str] = field(default_factory=set)
    stopped: str = ""
    """Why the command has stopped before all feedback was fixed."""
    has_failed: bool = False
    skipped: Sequence[str] = ()
    """The feedback that the last poll has left out."""
    _unsent: dict[str, str] = field(default_factory=dict)
    """The replies that the forge has refused, by the key of their feedback. Each poll tries them again."""
    _outdated: str = ""
    """The tip of the pull request, if the last poll has found that it needs its base."""
    _updated: set[tuple[str, ...]] = field(default_factory=set)
    """The tips that were merged, so that an update which has pushed nothing is not repeated."""
    _noted: set[str] = field(default_factory=set)
    _cache: dict[str, Any] = field(default_factory=dict)

    def watch(self, interval: float) -> None:
        limit = f"up to {dollars(self.usd)}" if self.usd else "no budget"
        limit += f", {counted(self.max_rounds, 'round')}"
        print_note(f"Watching {self.work.link.url} every {interval:g} s: {limit}")
        reached = time.monotonic()
        while True:
            pause = interval
            try:
                self.fix_all()
                self._keep_mergeable()
                reached = time.monotonic()
            except Unavailable as error:
                if error.service != SERVICE or time.monotonic() - reached > OUTAGE_SECONDS:
                    raise
                pause = min(max(interval, error.retry_within or 0), OUTAGE_SECONDS)
                print_note(f"{error.reason}. Trying again in {pause:.0f} s")
            if self.stopped or self.state is not PullRequestState.OPEN:
                self.has_failed = False  # each failure has its reply, and people have gone on from there
                return
            time.sleep(pause)

    def fix_all(self) -> None:
        pull, items = self._ask(self._read)
        refused = self._unsent
        self._unsent = {}
        for item in items:
            if item.key in refused:
                self._send(pull, item, refused[item.key])
        if not (items := [item for item in items if item.key not in refused]):
            return
        with stored_fleet(writes=True):
            while items and not self.stopped:
                items = self._reply(pull, items)
                if items and not self.stopped:
                    self._run_round(items)
                    pull = self._ask(self._read_pull)
                    items = items if pull.state is PullRequestState.OPEN else []

    def _keep_mergeable(self) -> None:
        """Merge the base into a pull request that needs it. That counts as a round."""
        is_open = self.state is PullRequestState.OPEN
        if self.stopped or not is_open or not self._outdated:
            return
        tips = self._fetch_unmerged_tips()
        if not tips or tips in self._updated:
            return
        self._updated.add(tips)
        with stored_fleet(writes=True):
            self._settle()
            base = self.work.link.settings.base
            if (usd := self._money_for_round(f"the merge of {base}")) is None:
                return
            spec = with_fleet(lambda fleet: plan_merge(fleet, self.work, usd))
            print_note(f"The pull request needs the new commits of {base}")
            for job in self._run(spec):
                if job.status is not JobStatus.SUCCEEDED:
                    self.stopped = f"the merge of {base} ended {job.status}: {job.reason}"
        if self.stopped and self._has_ended():
            self.stopped = ""  # it was merged or closed meanwhile, so it no longer needs its base

    def _fetch_unmerged_tips(self) -> tuple[str, ...]:
        work = self.work
        try:
            return fetch_unmerged_tips(work.view.base, work.link.settings, load_settings().cache, os.environ)
        except (BadInput, Unavailable) as error:  # on a standing fleet, only the git worker may have access
            self._note_once(f"git can't confirm that the pull request needs its base: {error.reason}")
            return (self._outdated,)

    def _has_ended(self) -> bool:
        """Ask the forge whether the pull request is merged or closed by now."""
        try:
            return self._ask(self._read_pull).state is not PullRequestState.OPEN
        except Unavailable:  # an outage must not hide the job's own error
            return False

    def report(self) -> None:
        """Print the outcome, and exit with 1 if feedback is left or a fix has failed."""
        url = self.work.link.url
        if self.output is Output.JSON:
            spent_usd = self.spent if self.usd else None
            print_json(
                {
                    "pull_request": url,
                    "state": self.state,
                    "rounds": self.rounds,
                    "replies": len(self.replied),
                    "spent_usd": spent_usd,
                    "stopped": self.stopped,
                    "unsent_replies": len(self._unsent),
                    "skipped": self.skipped,
                }
            )
        else:
            done = f"{counted(self.rounds, 'round')}, {counted(len(self.replied), 'comment')} written"
            is_left = self.stopped or self._unsent
            idle = "" if is_left else "no new feedback"
            outcome = done if self.rounds or self.replied else idle
            unsent = f"{counted(len(self._unsent), 'comment')} refused: run the command again"
            skipped = (f"skipped the {line}" for line in self.skipped)
            parts = (
                f"{url} is {self.state}",
                outcome,
                self.stopped,
                unsent if self._unsent else "",
                *skipped,
            )
            stdout().print(plain("; ".join(filter(None, parts))), soft_wrap=True)
        if self.stopped or self.has_failed or self._unsent:
            raise typer.Exit(1)

    async def _read_pull(self, forge: Forge) -> PullRequest:
        pull = await forge.pull_request(self.work.link.number)
        self.state = pull.state
        return pull

    async def _read(self, forge: Forge) -> tuple[PullRequest, list[Feedback]]:
        pull = await self._read_pull(forge)
        self._outdated = pull.commit if pull.needs_update else ""
        if not pull.needs_update:  # if an update has pushed nothing, the same tip may conflict later
            self._updated.clear()
        if pull.state is not PullRequestState.OPEN:
            return pull, []
        feedback = await read_feedback(forge, pull, self.trusted)
        self.skipped = feedback.skipped
        for line in feedback.ignored:
            self._note_once(f"Ignoring the {line}. --trust LOGIN overrides that")
        for line in feedback.skipped:
            self._note_once(f"Skipping the {line}")
        return pull, [item for item in feedback.items if item.key not in self.replied]

    def _reply(self, pull: PullRequest, items: Sequence[Feedback]) -> list[Feedback]:
        """Reply to the feedback that agents have worked on. Return what no agent has got yet."""
        self._settle()
        new = []
        for item in items:
            if (attempt := self.work.attempt_at(item)) is None:
                new.append(item)
            elif not self.work.is_pushed and not self._push():
                break
            elif (text := self.work.reply_to(item, *attempt)) is None:
                job = attempt[0]
                self.stopped = (
                    f"the last fix ended {job.status}. Continue it: convoy retry {job.job_id[:SHORT_ID]}"
                )
            else:
                self._send(pull, item, text)
        return new

    def _send(self, pull: PullRequest, item: Feedback, text: str) -> None:
        try:
            self._ask(lambda forge: forge.reply(pull, item.comment, text))
        except ForgeRefusal as refusal:
            if refusal.status == HTTPStatus.UNAUTHORIZED:
                raise
            self._unsent[item.key] = text
            self._note_once(f"The reply to the {item.title} has to wait: {refusal.reason}. {refusal.remedy}")
        else:
            self.replied.add(item.key)

    def _note_once(self, note: str) -> None:
        if note not in self._noted:
            self._noted.add(note)
            print_note(note)

    def _settle(self) -> None:
        """Read the workspace when none of its jobs is running, since only finished agents are resumed."""
        while True:
            self._reload()
            running = next((job for job in self.work.jobs if not job.ended), None)
            if running is None or running.spec is None:
                return
            print_note(f"Waiting for job {running.job_id}")
            _to_its_end(
                partial(
                    run_spec, running.spec, self.output, is_verbose=self.is_verbose, job_id=running.job_id
                )
            )

    def _reload(self) -> None:
        self.work = with_fleet(lambda fleet: read_work(fleet, self.work.view.name))

    def _push(self) -> bool:
        view = self.work.view
        wanted = self._allowing(self.work.link.settings)
        outcome = with_fleet(lambda fleet: publish(fleet, view.name, 0, wanted), writes=True)
        self._reload()
        self.stopped = outcome if outcome.startswith(NOT_PUBLISHED) else ""
        return not self.stopped

    def _run_round(self, items: Sequence[Feedback]) -> None:
        if (usd := self._money_for_round("; ".join(item.title for item in items))) is None:
            return
        by = user_name()
        spec = with_fleet(lambda fleet: plan_fix(fleet, reader_of(fleet), self.work, items, by, usd))
        assert spec.pull_request is not None, "a fix is for a pull request"
        link = self.work.link
        self._ask(lambda forge: forge.check_access(link.settings.base))
        receivers = {item.key: item.task_id for item in spec.pull_request.feedback}
        for item in items:
            if item.key in receivers:
                print_note(f"The {item.title} goes to the agent of task {receivers[item.key][:SHORT_ID]}")
        for job in self._run(spec):
            if job.status is not JobStatus.SUCCEEDED:
                self.has_failed = True
            if not job.units:
                self.stopped = f"no agent could start: {job.reason}"

    def _money_for_round(self, work: str) -> float | None:
        """Return the dollars for one more job, or 0 for no limit.

        If the rounds or the budget are used up, set `stopped` and return None.
        """
        left = self.usd - self.spent_elsewhere - self.spent
        if self.rounds >= self.max_rounds or (self.usd and left <= 0):
            limit = "--rounds" if self.rounds >= self.max_rounds else "--budget"
            self.stopped = f"{limit} is used up. Left: {work}"
            return None
        if self.usd:
            return left
        return 0.0

    def _run(self, spec: JobSpec) -> list[JobState]:
        """Run one round's job, and return it if it has entered the workspace."""
        assert spec.pull_request is not None, "the job is for a pull request"
        self.rounds += 1
        known = {job.job_id for job in self.work.jobs}
        allowed = replace(spec, pull_request=self._allowing(spec.pull_request))
        try:
            _to_its_end(partial(run_spec, allowed, self.output, is_verbose=self.is_verbose))
        except BadInput:
            if self._has_ended():  # a job is refused if its pull request is merged or closed
                return []
            raise
        self._reload()
        new = (job for job in self.work.jobs if job.job_id not in known)
        own = [job for job in new if job.spec and job.spec.retry.follow_up == spec.retry.follow_up]
        self.spent += sum(job.ledger.total.usd for job in own)
        self.has_run_out = any(job.status is JobStatus.BUDGET_EXHAUSTED for job in own)
        return own

    def _allowing(self, wanted: PullRequestSpec) -> PullRequestSpec:
        return replace(wanted, allow_ci_changes=self.allow_ci_changes)

    def _ask(self, work: Callable[[Forge], Awaitable[T]]) -> T:
        async def run() -> T:
            async with open_forge(self.host, self.work.link.repository, self._cache) as forge:
                return await work(forge)

        return asyncio.run(run())


def _to_its_end(watch_job: Callable[[], object]) -> None:
    """Watch a job. If it does not succeed, its feedback still gets replies; an interrupt ends the command."""
    try:
        watch_job()
    except typer.Exit as ended:
        if ended.exit_code != 1:
            raise
