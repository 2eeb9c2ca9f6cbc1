"""Finds and reads the JUnit reports that a command has written into its checkout."""

import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.schemas.globs import is_literal, matches
from codeconvoy.workers.isolation.sandbox.directory import Directory
from codeconvoy.workers.tasks.checks.commands.junit import JunitReport, combine, parse_report

MAX_BYTES = 256 * 1024**2
"""The size of all reports of one run."""
MAX_FILE_BYTES = 64 * 1024**2
_MAX_LEVELS = 32
"""Levels of folders that `**` matches."""


class JunitFiles:
    """The files of a checkout that match a glob. No symlink is followed.

    Create it before the command starts. Reports that are committed, or that `prepare` has left, count only
    if the command writes them again.
    """

    def __init__(self, checkout: Path, glob: str) -> None:
        self._checkout, self._glob = checkout, glob
        self._old = set(self._find())

    def read(self) -> JunitReport:
        """Add up the reports that were written since."""
        paths = sorted(path for path, _ in set(self._find()) - self._old)
        if not paths:
            return JunitReport(problem=f"it wrote no report {self._glob!r}", is_absent=True)
        reports, room = list[JunitReport](), MAX_BYTES
        with Directory(self._checkout) as checkout:
            for path in paths:
                content = checkout.read(path, MAX_FILE_BYTES + 1) or b""
                room -= len(content)
                if room < 0 or len(content) > MAX_FILE_BYTES:
                    limits = f"{MAX_FILE_BYTES >> 20} MiB a file, or {MAX_BYTES >> 20} MiB in all"
                    return JunitReport(problem=f"its reports exceed {limits}, at {path!a}")
                try:
                    reports.append(parse_report(content, path))
                except InvalidReport as error:
                    return JunitReport(problem=f"its report {path!a} can't be read: {error}")
        return combine(reports)

    def _find(self) -> Iterator[tuple[str, int]]:
        """Yield each matching regular file, with the time of its last write."""
        *folders, _ = self._glob.split("/")
        fixed = list(takewhile(is_literal, folders))
        levels = _MAX_LEVELS if "**" in self._glob else len(folders) - len(fixed)
        with (
            Directory(self._checkout) as checkout,
            suppress(OSError),
            checkout.folder("/".join(fixed)) as top,
        ):
            for where, below, names, folder in os.fwalk(dir_fd=top):
                parts = where.split("/")[1:]
                if len(parts) == levels:
                    below.clear()
                for name in names:
                    if matches([f"/{self._glob}"], path := "/".join((*fixed, *parts, name))):
                        status = os.stat(name, dir_fd=folder, follow_symlinks=False)
                        if stat.S_ISREG(status.st_mode):
                            yield path, status.st_mtime_ns
