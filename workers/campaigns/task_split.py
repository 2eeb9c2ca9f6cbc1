"""Cuts a finder's problems into tasks. Pure.

1. Many equal messages in several files come first, as one task, since they may have one cause.
2. The other problems go by file: small neighbours together, and a large file in parts.
3. Problems on which a task has failed follow, each file alone, until their attempts are used up.
4. Problems whose cause a slow task is still looking for come last, since it may yet fix them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import nsmallest
from itertools import chain, groupby, islice
from math import ceil

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.parts.campaign_records import Demand, LeftProblem, Share, ShareAttempt
from codeconvoy.schemas.results import Found
from codeconvoy.workers.campaigns.census import Census, Counted
from codeconvoy.workers.campaigns.dropped_problems import unparsed_files

MIN_SIZE = 20
"""The most problems in one task of a normal campaign."""
MAX_SIZE = 100
"""The most problems in one task of the largest campaigns."""
PREFERRED_TASKS = 2_000
"""If a campaign would have more than this many tasks, its tasks get larger, up to `MAX_SIZE`."""
PROBLEMS_PER_FILE = 4
"""A file counts as at least this many problems, because its agent has to read it."""
MIN_EQUAL = 10
"""The fewest problems with an equal message that suggest a single cause."""
MIN_EQUAL_FILES = 3
"""The fewest files with an equal message that suggest a single cause."""
MAX_CAUSES = 200
"""The most messages for which one campaign looks for a common cause."""
MAX_EXAMPLES = 50
MAX_UNPARSED = 3
MAX_SHARES_BYTES = 300_000
"""Tasks are added to an answer until they reach this size. The answer must fit into one record."""


def answer_demand(census: Census, demand: Demand, snapshot: int) -> Found:
    failed = _latest_attempts(demand)
    shares = list[Share]()
    remaining = share_out(census, demand)
    room = MAX_SHARES_BYTES
    while len(shares) < demand.tasks and room > 0 and (share := next(remaining, None)):
        shares.append(share := replace(share, command=census.command))
        room -= len(msgspec.msgpack.encode(share))
    resisting = [
        (listed.problem, failed[listed.key].task_id) for listed in census.problems if listed.key in failed
    ]
    others = ((listed.problem, "") for listed in census.problems if listed.key not in failed)
    blamed = {task_id for _, task_id in resisting}
    stop = census.digest if census.is_partial else 0
    return Found(
        snapshot=snapshot,
        count=len(census),
        own_total=census.own_total,
        shares=tuple(shares),
        stop=stop,
        has_more=next(remaining, None) is not None,
        resisting=len(resisting),
        accepted=census.accepted,
        digest=census.digest,
        has_failed=census.has_failed,
        unparsed=tuple(unparsed_files(census.dropped)[:MAX_UNPARSED]),
        examples=tuple(
            LeftProblem(problem=problem, task_id=task_id)
            for problem, task_id in islice(chain(resisting, others), MAX_EXAMPLES)
        ),
        # A finder that has stopped early may hide the problems of an attempt.
        settled=tuple(
            attempt.task_id
            for attempt in demand.failed
            if attempt.task_id not in blamed and not census.is_partial
        ),
    )


def share_out(census: Census, demand: Demand) -> Iterator[Share]:
    """Split a finder's problems into the tasks that could start now, in the order of this module's list.

    No problem is in two tasks, and none that an open task has claimed is given out.
    """
    size = min(MAX_SIZE, max(MIN_SIZE, ceil((demand.start or len(census)) / PREFERRED_TASKS)))
    claims = set(demand.claims)
    failed = _latest_attempts(demand)
    for equal in _common_messages(census, demand, failed):
        claims.add(equal[0].message)
        examples = _share_of(equal[:size])
        yield Share(
            problems=examples.problems,
            claims=(equal[0].message,),
            equal=len(equal),
            example_claims=examples.claims,
        )
    free = [listed for listed in census.problems if not listed.is_claimed(claims)]
    slow = set(demand.slow_causes)
    yield from _share_by_file([listed for listed in free if listed.message not in slow], demand, size)
    for share in _share_by_file([listed for listed in free if listed.message in slow], demand, size):
        yield replace(share, has_open_cause=True)


def _share_by_file(free: Sequence[Counted], demand: Demand, size: int) -> Iterator[Share]:
    failed = _latest_attempts(demand)
    # Neighbours tend to be equally hard and to conflict, so tasks start in the order of their digests.
    groups = _by_file((listed for listed in free if listed.key not in failed), size)
    yield from map(_share_of, sorted(groups, key=lambda group: group[0].key))
    again = (
        listed for listed in free if listed.key in failed and failed[listed.key].number < demand.max_attempts
    )
    # The oldest failure comes first, or each retry of a campaign that gives up would try the same problems.
    ages = {attempt.task_id: age for age, attempt in enumerate(demand.failed)}
    oldest = sorted(again, key=lambda listed: ages[failed[listed.key].task_id])
    for (_, attempt), same in groupby(oldest, lambda listed: (listed.problem.path, failed[listed.key])):
        for part in _parts(list(same), size):
            yield _share_of(part, attempt)


def _latest_attempts(demand: Demand) -> Mapping[int, ShareAttempt]:
    return {key: attempt for attempt in demand.failed for key in attempt.keys}


def _common_messages(
    census: Census, demand: Demand, failed: Mapping[int, ShareAttempt]
) -> list[list[Counted]]:
    """Return the problems of each message that may have one cause, the most frequent first."""
    by_message: dict[int, list[Counted]] = {}
    for listed in census.problems:
        by_message.setdefault(listed.message, []).append(listed)
    claims = frozenset(demand.claims)
    tried = frozenset(demand.causes)
    common = (
        equal
        for message, equal in by_message.items()
        if len(equal) >= MIN_EQUAL
        and equal[0].problem.text
        and message not in tried
        and len({listed.problem.path for listed in equal}) >= MIN_EQUAL_FILES
        and not any(listed.is_claimed(claims) or listed.key in failed for listed in equal)
    )
    return nsmallest(MAX_CAUSES - len(tried), common, key=lambda equal: -len(equal))


def _by_file(problems: Iterable[Counted], size: int) -> Iterator[Sequence[Counted]]:
    group = list[Counted]()
    weight = 0
    for _, same in groupby(problems, lambda listed: listed.problem.path):
        of_file = list(same)
        own = max(len(of_file), PROBLEMS_PER_FILE)
        if own > size:
            yield from _parts(of_file, size)
            continue
        if weight + own > size:
            yield group
            group = []
            weight = 0
        group += of_file
        weight += own
    if group:
        yield group


def _parts(problems: Sequence[Counted], size: int) -> Iterator[Sequence[Counted]]:
    """Cut the problems of a file into runs of nearly equal length."""
    length = ceil(len(problems) / ceil(len(problems) / size))
    return (problems[start : start + length] for start in range(0, len(problems), length))


def _share_of(problems: Sequence[Counted], earlier: ShareAttempt | None = None) -> Share:
    attempt_number = earlier.number + 1 if earlier else 1
    follows = earlier.task_id if earlier else ""
    return Share(
        problems=tuple(listed.problem for listed in problems),
        claims=tuple(dict.fromkeys(listed.identity for listed in problems)),
        keys=tuple(listed.key for listed in problems),
        attempt=attempt_number,
        follows=follows,
    )
