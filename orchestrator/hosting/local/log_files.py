"""Reads, rotates and removes the log files of a local fleet's processes."""

import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from codeconvoy.orchestrator.hosting.local.data_directory import HISTORY, LOGS, is_fleets_own

MAX_LOG_BYTES = 10 * 2**20
_LOST_DRAFT = re.compile(rb"(?m)^(.*)the draft of task (\w{8})\S* could not be stored")
_LOG_NAME = re.compile(r"((core|workers)-\d+|own-fleet|kafka|redis)\.log")


def remove_logs(data: Path) -> None:
    for log in _logs(data):
        log.unlink(missing_ok=True)
        _rotated_path(log).unlink(missing_ok=True)


@contextmanager
def reporting_lost_drafts(data: Path, on_note: Callable[[str], None]) -> Iterator[None]:
    """After the `with` block, warn of each task whose last edits a worker could not store during the block.

    They are found in the workers' log files: if Kafka is unavailable, a worker can report this nowhere else.
    """
    earlier = {draft for log in _logs(data) for draft in _LOST_DRAFT.findall(log.read_bytes())}
    yield
    now = {draft for log in _logs(data) for draft in _LOST_DRAFT.findall(log.read_bytes())}
    for task in sorted({task.decode() for _, task in now - earlier}):
        on_note(f"Warning: the last edits of task {task} were not stored. It goes on from its checkpoint")


def rotate_logs(data: Path) -> None:
    """Empty each log file that exceeds `MAX_LOG_BYTES`, after copying its end to `NAME.log.1`.

    The process that writes the log appends to it, so it need not reopen the file.
    """
    for log in _logs(data):
        with suppress(OSError), log.open("r+b") as file:
            if file.seek(0, os.SEEK_END) > MAX_LOG_BYTES:
                file.seek(-MAX_LOG_BYTES, os.SEEK_END)
                with (
                    suppress(OSError),
                    _rotated_path(log).open("wb") as older,
                ):  # on a full disk, room matters more
                    shutil.copyfileobj(file, older)
                file.truncate(0)


def _logs(data: Path) -> list[Path]:
    logs = [log for folder in (LOGS, *HISTORY) for log in data.glob(f"{folder}/*.log")]
    if is_fleets_own(data):
        return logs
    return [log for log in logs if _LOG_NAME.fullmatch(log.name)]


def _rotated_path(log: Path) -> Path:
    return log.with_name(f"{log.name}.1")
