"""The gate's rule for campaigns: a proposal lands only if the finder shows that it fixes problems.

The finder is the command that lists a campaign's problems, and a proposal's *quota* names those that it is to
fix. One run of the finder usually clears a whole stack. If not, the stack is halved until a single proposal
misses its quota. That proposal is sent back only once it is the first of the stack, so that no unlanded
proposal can have caused the miss.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from difflib import SequenceMatcher
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.parts.campaign_records import Finder
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind, for_record
from codeconvoy.schemas.parts.gate_records import CheckFailed
from codeconvoy.schemas.proposals import ProposalRecord, Void
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.workspace.protection import must_explain
from codeconvoy.workers.campaigns import early_stops, positive_control
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.runner import Finders, count_or_relocate
from codeconvoy.workers.campaigns.verdicts import (
    ClaimedChange,
    Miss,
    all_fix_their_own,
    judge_change,
)
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.consumers.gate.checker import task_for, with_prefix
from codeconvoy.workers.consumers.gate.stack import Stack, Stacked
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.redact_results import clean_text


class Screened(NamedTuple):
    """How many proposals at the bottom of a stack may land, according to their campaign's finder."""

    size: int
    returned: ProposalRecord | None = None
    """The record that takes the first proposal out of the queue, if `size` is 0."""
    marked: tuple[tuple[int, Stacked], ...] = ()
    """The proposals that may land only with a further finding, and their positions."""


@dataclass(frozen=True, slots=True)
class QuotaRule:
    """Runs a campaign's finder on a stack, to verify that each proposal fixes its task's problems.

    Proposals that belong to no campaign always pass.
    """

    finders: Finders
    snapshots: Snapshots
    redact: Redact
    outputs: CommandOutputs | None = None
    """Reports the finder's runs of `prepare`."""

    async def screen(self, stack: Stack) -> Screened:
        """Run the campaign's finder, and return how many of a stack's first proposals fix their problems.

        Raises:
            Unavailable: no finder can run now.
        """
        return await self._screen(stack, 0, len(stack.items))

    async def _screen(self, stack: Stack, low: int, high: int) -> Screened:
        items = stack.items[low:high]
        quotas = [item.proposed.terms.quota for item in items]
        if (quota := next(filter(None, quotas), None)) is None:
            return Screened(high)
        if len(items) == 1:
            return await self._judge(stack, low, quota.finder)
        if all(other is not None and other.finder == quota.finder for other in quotas):
            before, after = [await self._count(stack, prefix, quota.finder) for prefix in (low, high)]
            if (
                isinstance(before, Census)
                and isinstance(after, Census)
                and await asyncio.to_thread(all_fix_their_own, before, after, [*map(_change_of, items)])
                and await self._hidden_stop(stack, low, high, quota.finder, before, after) is None
                and await self._unseen_file(stack, low, high, quota.finder, before, after) is None
            ):
                return Screened(high)
        middle = (low + high) // 2
        first = await self._screen(stack, low, middle)
        if first.size < middle:
            return first
        second = await self._screen(stack, middle, high)
        return second._replace(marked=first.marked + second.marked)

    async def _judge(self, stack: Stack, position: int, finder: Finder) -> Screened:
        """Judge one change. A miss counts only if it recurs after a new run of the finder on the head."""
        screened = await self._judge_once(stack, position, finder, is_fresh=False)
        if screened.size == 0:
            return await self._judge_once(stack, position, finder, is_fresh=True)
        return screened

    async def _judge_once(self, stack: Stack, position: int, finder: Finder, *, is_fresh: bool) -> Screened:
        item = stack.items[position]
        before = await self._count(stack, position, finder, is_fresh=is_fresh)
        if isinstance(before, UnreadableFinder):
            # Nobody is to blame, but the queue must move. The job's next count ends it, if this lasts.
            void = Void(reason=clean_text(f"the finder fails without this change: {before}", self.redact))
            return Screened(position, replace(item.record, payload=void))
        after = await self._count(stack, position + 1, finder, is_fresh=is_fresh)
        if isinstance(after, UnreadableFinder):
            if is_fresh:  # only this run sends the change back
                suspect_tools("the finder with a change", after.reason, is_unstarted=False)
            failure = Miss(f"the finder fails with this change: {after.reason}")
            return Screened(position, self._returned(stack, item, failure, finder))
        if (miss := await self._hidden_stop(stack, position, position + 1, finder, before, after)) is None:
            change = _change_of(item)._replace(written=await self._written(stack, position))
            miss = await asyncio.to_thread(judge_change, before, after, change)
        if miss is not None:
            return Screened(position, self._returned(stack, item, miss, finder))
        if _change_of(item).is_groundwork and after.problems:  # it may exclude files from the finder
            return Screened(position + 1)
        if path := await self._unseen_file(stack, position, position + 1, finder, before, after):
            return self._treat_as_silencing(item, position, path, finder)
        return Screened(position + 1)

    async def _written(self, stack: Stack, position: int) -> Collection[tuple[str, int]]:
        head = await self.snapshots.read(stack.head.name, stack.head.changes)
        return await asyncio.to_thread(written_lines, stack, position, head.contents.read)

    async def _hidden_stop(
        self, stack: Stack, low: int, high: int, finder: Finder, before: Census, after: Census
    ) -> Miss | None:
        """Return why problems may have vanished with these proposals only because the finder stops early."""
        paths = {path for item in stack.items[low:high] for path, _, _ in item.changed}
        if not (sources := await asyncio.to_thread(early_stops.files_to_examine, before, after, paths)):
            return None
        old = early_stops.CountedTree(await self._tree(stack, low), before)
        new = early_stops.CountedTree(await self._tree(stack, high), after)
        count = partial(self._run, stack, finder)
        if path := await early_stops.find_hidden_error(count, old, new, sources, paths):
            return Miss(f"with this change {path} has a syntax error, which the finder does not report")
        return None

    async def _unseen_file(
        self, stack: Stack, low: int, high: int, finder: Finder, before: Census, after: Census
    ) -> str | None:
        """Return a file that the finder may no longer examine with these proposals."""
        paths = {path for item in stack.items[low:high] for path, _, _ in item.changed}
        if not (cleared := await asyncio.to_thread(positive_control.files_to_confirm, before, after, paths)):
            return None
        old = early_stops.CountedTree(await self._tree(stack, low), before)
        new = early_stops.CountedTree(await self._tree(stack, high), after)
        count = partial(self._run, stack, finder)
        return await positive_control.find_unseen_file(count, old, new, cleared, paths)

    async def _tree(self, stack: Stack, prefix: int) -> SnapshotTree:
        head = await self.snapshots.read(stack.head.name, stack.head.changes)
        return await asyncio.to_thread(with_prefix, head, stack, prefix)

    async def _count(
        self, stack: Stack, prefix: int, finder: Finder, *, is_fresh: bool = False
    ) -> Census | UnreadableFinder:
        return await self._run(
            stack, finder, await self._tree(stack, prefix), is_fresh=is_fresh, is_head=prefix == 0
        )

    async def _run(
        self,
        stack: Stack,
        finder: Finder,
        tree: SnapshotTree,
        *,
        is_fresh: bool = False,
        is_head: bool = False,
    ) -> Census | UnreadableFinder:
        assert stack.head.base.gate is not None, "only a workspace with a gate has a stack"
        log = self.outputs.counting_installs(task_for(stack, 0)) if self.outputs else CommandLog()
        try:
            seconds = stack.head.base.gate.quiet_seconds or stack.head.base.gate.seconds
            if is_head:
                return await count_or_relocate(self.finders, finder, tree, seconds, log, is_fresh=is_fresh)
            return await self.finders.count(finder, tree, seconds, log, is_fresh=is_fresh)
        except UnreadableFinder as error:
            return error

    def _treat_as_silencing(self, item: Stacked, position: int, path: str, finder: Finder) -> Screened:
        """Add a finding to a proposal. It lands with that, unless the fold will question or refuse it."""
        name = f"{path} (even a deliberate error in a copy of it is not listed by `{finder.command}`)"
        finding = CheckFinding(kind=FindingKind.UNCONFIRMED, name=clean_text(name, self.redact))
        findings = item.proposed.weakened + for_record([finding], item.proposed.reason)
        marked = item._replace(proposed=replace(item.proposed, weakened=tuple(dict.fromkeys(findings))))
        quota = item.proposed.terms.quota
        if must_explain(marked.proposed) or (quota is not None and quota.forbids_silencing):
            return Screened(position, marked.dequeued(None))
        return Screened(position + 1, marked=((position, marked),))

    def _returned(self, stack: Stack, item: Stacked, miss: Miss, finder: Finder) -> ProposalRecord:
        if miss.is_obsolete:  # without edits it lands as no change, which ends its task
            result = item.proposed.result
            if isinstance(result, Worked):
                result = replace(result, summary=miss.reason, overlaps=())
            empty = replace(item.proposed, edits=(), result=result, weakened=(), merge=None, rules=())
            return item._replace(proposed=empty).dequeued(None)
        failed = CheckFailed(
            head=stack.head.changes,
            proposal=item.entry.proposal,
            # The fold would append "no output" to a reason that lists no problems.
            output=clean_text(miss.output or f"(the finder is `{finder.command}`)", self.redact),
            cause=clean_text(miss.reason, self.redact),
            misses_quota=True,
            has_revealed=miss.has_revealed,
        )
        return replace(item.record, payload=failed)


def _change_of(item: Stacked) -> ClaimedChange:
    quota = item.proposed.terms.quota
    paths = {path for path, _, _ in item.changed}
    assert quota is not None, "only a campaign's change is judged"
    return ClaimedChange(
        frozenset(quota.claims),
        paths,
        knows_revealed=quota.knows_revealed,
        is_groundwork=quota.is_groundwork,
        earlier_lists=quota.earlier_lists,
    )


def written_lines(stack: Stack, position: int, read: Callable[[str], bytes]) -> set[tuple[str, int]]:
    """Return (path, line number) for each line that a stacked proposal adds or edits, but does not move.

    `read` returns the content of a blob of the head.
    """

    def lines(entry: Entry | None) -> list[bytes]:
        if entry is None:
            return []
        content = stack.blobs[entry.blob] if entry.blob in stack.blobs else read(entry.blob)
        return content.split(b"\n")

    written = set[tuple[str, int]]()
    for path, before, after in stack.items[position].changed:
        old = lines(before)
        new = lines(after)
        added = Counter(new) - Counter(old)
        # Only a diff tells a copy from its original.
        blocks = SequenceMatcher(None, old, new).get_matching_blocks()
        kept = {at for _, start, size in blocks for at in range(start, start + size)}
        written.update((path, at + 1) for at, line in enumerate(new) if line in added and at not in kept)
    return written
