"""Gives the files of a new checkout modification times that build tools can rely on."""

import os
import time
from collections.abc import Container

from codeconvoy.workers.git.trees import Files
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.sandbox.directory import Directory

_LONG_AGO_NS = 1_600_000_000 * 10**9
"""A time in September 2020. It is the same in all checkouts, because some tools compare times for
equality."""


def write_files(
    directory: Directory, files: Files, contents: ContentFile, recent: Container[str], now_ns: int = 0
) -> dict[str, os.stat_result]:
    """Write files to a directory, with a modification time long ago for all but the `recent` ones."""
    new = {path: entry for path, entry in files.items() if path in recent}
    old = {path: entry for path, entry in files.items() if path not in new} if new else files
    return directory.write_all(old, contents, _LONG_AGO_NS) | directory.write_all(
        new, contents, now_ns or time.time_ns()
    )
