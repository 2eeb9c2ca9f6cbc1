"""A census: all problems that a finder lists on one tree, with the digests by which records refer to them."""

from collections import Counter
from collections.abc import Collection, Iterator
from hashlib import blake2b
from typing import NamedTuple

from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.workers.campaigns.listed_problems import ProblemList

_DIGEST_BITS = 52
"""The width of a digest. Every JSON parser represents an integer of this size exactly."""


class Counted(NamedTuple):
    """One problem that a finder has listed, with the hashes by which records refer to it."""

    problem: Problem
    identity: int
    message: int
    """A digest of the message. Equal messages have the same digest in all files."""
    key: int
    """A digest of this one problem. Equal problems in a file are numbered, so their keys differ."""

    def is_claimed(self, claims: Collection[int]) -> bool:
        return self.identity in claims or self.message in claims


class Census:
    """All problems that a finder has listed on one tree, hashed so that two trees can be compared."""

    def __init__(self, listing: ProblemList, accepted: int = 0) -> None:
        self.accepted = accepted
        """The number of problems that users have accepted, and that the listing therefore lacks."""
        self.is_partial = listing.is_partial
        self.may_be_chain = listing.may_be_chain
        self.command = listing.command
        self.own_total = listing.own_total
        self.has_failed = listing.has_failed
        self.dropped = listing.dropped
        tests = (" ".join(problem.identity) for problem in listing.problems if problem.is_test)
        self.failed_tests = frozenset((*tests, *listing.failed_tests))
        self.problems: list[Counted] = []
        """The problems, sorted by path and line."""
        self.counts = Counter[int]()
        """The number of problems with each identity."""
        for problem in listing.problems:
            path, text = problem.identity
            identity = _digest(f"{path}\0{text}")
            key = identity + self.counts[identity]
            self.problems.append(Counted(problem, identity, _digest(text), key))
            self.counts[identity] += 1

    def __len__(self) -> int:
        return len(self.problems)

    @property
    def digest(self) -> int:
        """A digest that is equal for listings with the same problems."""
        return _digest(" ".join(map(str, sorted(listed.key for listed in self.problems))))

    def dropped_in(self, path: str) -> frozenset[str]:
        """Return the messages about a file that the finder's filters have dropped."""
        return self.dropped.get(path, frozenset())

    def beyond(self, other: Census) -> Iterator[Counted]:
        """Yield the problems that this census has and `other` lacks.

        If a file has three equal problems here and one there, the last two are yielded.
        """
        return (
            listed
            for listed in self.problems
            if listed.key - listed.identity >= other.counts.get(listed.identity, 0)
        )


def _digest(text: str) -> int:
    digest = blake2b(text.encode(errors="replace"), digest_size=8).digest()
    return int.from_bytes(digest) >> (64 - _DIGEST_BITS)
