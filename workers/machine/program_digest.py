"""Summarises the names of a worker's programs, so that a peer can see whether it lacks one of them.

One hash would only show that two workers differ, and send tasks to the one that has less. So the names are
spread over buckets, each with a count and a checksum. A bucket that differs and is not smaller has a name
that the other lacks. A name is overlooked if the other worker has more names in that bucket.
"""

import os
import zlib
from collections.abc import Iterable
from functools import lru_cache

_BUCKETS = 128


def digest_names(names: Iterable[str]) -> str:
    buckets: list[list[int]] = [[] for _ in range(_BUCKETS)]
    for name in set(names):
        checksum, index = divmod(zlib.crc32(os.fsencode(name)), _BUCKETS)
        buckets[index].append(checksum)
    return " ".join(f"{min(len(bucket), 0xFF):02x}{sum(bucket) & 0xFFF:03x}" for bucket in buckets)


def has_further_program(other: str, own: str) -> bool:
    """Return whether the digest `other` shows a program that the digest `own` lacks; False if one is ""."""
    pairs = zip(other.split(), own.split(), strict=False)
    return any(theirs != ours and theirs[:2] >= ours[:2] for theirs, ours in pairs)


def digest_folders(folders: Iterable[str]) -> str:
    """Return the digest of the file names in these folders, such as those of a PATH.

    The folders are listed again only if one of them has changed.
    """
    return _digest_versions(tuple((folder, _changed_at(folder)) for folder in folders))


@lru_cache(maxsize=8)
def _digest_versions(versions: tuple[tuple[str, int], ...]) -> str:
    return digest_names(name for folder, _ in versions for name in _names_in(folder))


def _changed_at(folder: str) -> int:
    try:
        return os.stat(folder).st_mtime_ns
    except OSError:  # a PATH may name any folder
        return 0


def _names_in(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []
