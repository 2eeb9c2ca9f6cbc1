"""Runs a coding agent that reviews a change, arbitrates a split vote, or adds tests to a change."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.tasks import AddTestsWork, ReviewWork
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.agents.contract import Vote, WholeChange
from codeconvoy.workers.agents.prompt_parts import discussion_parts
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns
from codeconvoy.workers.coding.rounds.answer_file import AnswerFile
from codeconvoy.workers.coding.rounds.finished_turns import is_of_round
from codeconvoy.workers.coding.rounds.judgement import protected_edits
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import review_messages
from codeconvoy.workers.coding.wording.first_message import PLAN_FILE
from codeconvoy.workers.coding.wording.messages import listed
from codeconvoy.workers.llm.usage import total
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.tasks.agent_work.proposals import edit_of, proposal_of, result_of_review
from codeconvoy.workers.tasks.held_proposals import HeldChange, change_of_file


class _WrittenVote(msgspec.Struct, frozen=True):
    approved: bool
    comments: tuple[str, ...] | str = ()


def _parse_vote(content: bytes) -> Vote:
    vote = decoding.from_json(content, type=_WrittenVote)
    all_comments = (vote.comments,) if isinstance(vote.comments, str) else vote.comments
    comments = tuple(filter(str.strip, all_comments))
    if not vote.approved and not comments:
        raise BadInput("comments", "a rejection needs a reason", "Write what the author has to change")
    return Vote(vote.approved, comments)


VOTE = AnswerFile("vote", _parse_vote)


async def review(work: ReviewWork, held: HeldChange | None, runs: AgentRuns) -> Proposed:
    tools = runs.tools
    task = runs.task
    opening = _open_file(runs, work.since) if held is None else _open_held(runs, held)
    async with opening as (run, change):
        if work.earlier_votes:
            run.write_to_home(review_messages.DISCUSSION_FILE, discussion_parts(work)[1])
        if work.ballots:
            run.write_to_home(review_messages.VOTES_FILE, "\n\n".join(map(str, work.ballots)))
        description = review_messages.review_message(task, work, run.briefing, change, VOTE.path)
        vote = await VOTE.ask(run, description, partial(_judge_vote, run, await run.checkout.collect()))
        snapshot = run.checkout.snapshot
        reads = {task.path: snapshot} if task.path else {}
        answer = Vote(vote.approved, vote.comments, run.usage)
        return proposal_of(task, answer, result_of_review(work, vote), tools.agent_id, snapshot, (), reads)


async def _judge_vote(run: AgentRun, initial: Collected, vote: Vote) -> Objection | None:
    """Object to an approval of other files than those that would land."""
    if vote.approved and (edited := _differences(initial, await run.checkout.collect())):
        return Objection(f"it edited {listed(edited)}", review_messages.edited_message(edited, VOTE.path))
    return None


async def add_tests(work: AddTestsWork, held: HeldChange, runs: AgentRuns) -> Proposed:
    tools = runs.tools
    task = runs.task
    async with _open_held(runs, held) as (run, change):
        description = review_messages.tester_message(task, run.briefing, change, work.writes)
        hooks = runs.hooks(partial(matches, work.writes))
        tester = _Tester(runs, run, held, hooks, await run.checkout.collect(), work.writes)
        tests = await tester.complete(description)
        version = partial(tools.held.files.version, task.workspace, change=work.held.snapshot)
        edits = [edit_of(task, test, (await version(test.path)).offset) for test in tests]
        return held.with_tests(edits, tester.usage)


@dataclass(slots=True)
class _Tester:
    """One round of a coding agent that adds tests to a held proposal.

    If the pre-commit hooks can't run, the tests are kept in a draft.
    """

    runs: AgentRuns
    run: AgentRun
    held: HeldChange
    hooks: AgentHooks
    initial: Collected
    writes: Sequence[str]
    earlier_usage: Usage | None = None

    @property
    def usage(self) -> Usage | None:
        return total([part for part in (self.earlier_usage, self.run.usage) if part is not None])

    async def complete(self, description: str) -> Sequence[FileChange]:
        task = self.runs.task
        draft = await self.runs.tools.records.draft(task.task_id)
        message = ""
        if (
            draft
            and draft.is_unjudged
            and is_of_round(draft, task)
            and isinstance(kept := draft.proposal.payload, Proposed)
        ):
            self.earlier_usage = kept.usage
            written = [FileChange(edit.path, edit.base, edit.result, edit.content) for edit in kept.edits]
            await asyncio.to_thread(self.run.checkout.write_edits, written)
            verdict = await self._judge(Ended(Progress(has_ended=True)))
            if not isinstance(verdict, Objection):
                return verdict
            message = verdict.message
        tests: Sequence[FileChange] = await self.run.complete(description, self._judge, message)
        return tests

    async def _judge(self, ended: Ended) -> Sequence[FileChange] | Objection:
        checkout = self.run.checkout
        judge = partial(_judge_tests, self.run, self.initial, self.writes, ended)
        collected = await checkout.collect()
        tests = judge(collected)
        if isinstance(tests, Objection) or not tests:
            return tests
        try:
            collected, changed, refusal = await self.hooks.apply(checkout, collected)
        except ConvoyError, OSError:  # the task may wait, move or be repeated
            await self._store_draft(tests)
            raise
        await asyncio.to_thread(checkout.write_edits, changed)
        return refusal or judge(collected)

    async def _store_draft(self, tests: Sequence[FileChange]) -> None:
        task = self.runs.task
        writer = self.runs.tools.writer
        edits = tuple(replace(edit_of(task, test, 0), content=test.content) for test in tests)
        record = writer.record(task, replace(self.held.proposed, edits=edits, usage=self.usage))
        await writer.store_draft(StoredResult(proposal=record, is_draft=True, is_unjudged=True))


def _judge_tests(
    run: AgentRun, initial: Collected, writes: Sequence[str], ended: Ended, collected: Collected
) -> Sequence[FileChange] | Objection:
    if protected := protected_edits(run.task, collected):
        return protected
    edited = _differences(initial, collected)
    tests = {
        edit.path: edit for edit in collected.edits if edit.after is not None and matches(writes, edit.path)
    }
    if others := [path for path in edited if path not in tests]:
        return Objection(
            f"it may not change {listed(others)}", review_messages.no_test_message(others, writes)
        )
    # In a later review, the change may have the tests of an earlier one.
    if not (tests or ended.progress.explains_no_change):
        return Objection("it wrote no tests, and did not say why", review_messages.NO_TESTS)
    return [tests[path] for path in edited]


def _differences(initial: Collected, collected: Collected) -> list[str]:
    """Return the paths that an agent has changed in a checkout that had edits from the start."""
    before, after = ({(edit.path, edit.after) for edit in side.edits} for side in (initial, collected))
    return sorted(
        {path for path, _ in before ^ after} | (collected.left_out.keys() - initial.left_out.keys())
    )


@asynccontextmanager
async def _open_held(runs: AgentRuns, held: HeldChange) -> AsyncIterator[tuple[AgentRun, WholeChange]]:
    snapshot = held.reference.snapshot
    record = runs.tools.writer.record(runs.task, replace(held.proposed, snapshot=snapshot))
    async with runs.open(StoredResult(proposal=record), snapshot) as run:
        run.write_to_home(review_messages.DIFF_FILE, held.change.diff)
        run.write_to_home(PLAN_FILE, runs.task.plan)
        yield run, held.change


@asynccontextmanager
async def _open_file(runs: AgentRuns, since: int) -> AsyncIterator[tuple[AgentRun, WholeChange]]:
    """Set up the agent on the newest snapshot, with the changes of the task's file after `since`."""
    async with runs.open() as run:
        change = await change_of_file(runs.tools.held.files, runs.task, since, run.checkout.snapshot)
        run.write_to_home(review_messages.DIFF_FILE, change.diff)
        run.write_to_home(PLAN_FILE, runs.task.plan)
        yield run, change
