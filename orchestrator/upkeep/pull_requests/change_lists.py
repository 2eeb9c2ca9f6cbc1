"""Finds the pull requests that people have just touched, with one request for a whole repository.

All pull requests on a host share a fixed rate of polls, so with fifty open, an approval would go unnoticed
for many minutes. A change in the list only makes a pull request's poll come earlier. If the list fails or
misses a change, the regular polls still find it.
"""

from collections.abc import Iterable, Mapping, Sequence

from codeconvoy.schemas.pull_request.record import PullRecord

_LOOKS_PER_LIST = 4
"""The time between two lists on one host, in multiples of the forge's least time between looks."""
_FEW = 2
"""Up to this many in a repository, a list saves nothing."""


class ChangeLists:
    """Remembers the versions of each repository's pull requests on one host, to find those that change.

    The repositories take turns in being listed.
    """

    def __init__(self) -> None:
        self._next_at = 0
        self._listed_at: dict[str, int] = {}
        self._versions: dict[str, Mapping[int, str]] = {}

    def take_due(self, records: Iterable[PullRecord], now: int, look_seconds: float) -> Sequence[PullRecord]:
        """Choose the repository whose pull requests are to be listed now, and return their `records`.

        The result is empty if the last list is too recent, or if no repository has more than two in upkeep.
        """
        if now < self._next_at:
            return ()
        self._next_at = now + round(1000 * _LOOKS_PER_LIST * look_seconds)
        by_repository: dict[str, list[PullRecord]] = {}
        for record in records:
            if record.upkeep:
                by_repository.setdefault(record.forge_repository, []).append(record)
        crowded = [name for name, pulls in by_repository.items() if len(pulls) > _FEW]
        if not crowded:
            return ()
        due = min(crowded, key=lambda name: self._listed_at.get(name, 0))
        self._listed_at[due] = now
        return by_repository[due]

    def find_changed(self, records: Sequence[PullRecord], versions: Mapping[int, str]) -> list[PullRecord]:
        """Return the `records` whose version differs from that in the repository's previous list.

        `versions` is the new list, by the number of the pull request. It is kept for the next call.
        """
        repository = records[0].forge_repository
        before = self._versions.get(repository, versions)
        self._versions[repository] = versions
        changed = {number for number, version in versions.items() if before.get(number) != version}
        return [record for record in records if record.link.number in changed]
