"""Keeps the whole output of the latest failed checks on this machine, so that a message can name a file."""

import logging
import os
from contextlib import suppress
from pathlib import Path

from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.text.excerpts import without_colours

KEPT_FILES = 20
_LABEL = "(whole output: "

logger = logging.getLogger(__name__)


def naming_output(reason: str, path: str, separator: str = " ") -> str:
    return f"{reason}{separator}{_LABEL}{path})" if path else reason


def without_output_name(reason: str) -> str:
    """Remove the "(whole output: PATH)" from the end of an error's reason, before it is written to Kafka.

    Other machines read the record, and it outlasts that file.
    """
    return reason.partition(_LABEL)[0].rstrip()


def save_output(cache: Path, output: str) -> str:
    """Save a failed check's output in the cache's folder `failures`, without secrets and control characters.

    Return the file's path; empty if it can't be written. Only the latest `KEPT_FILES` files are kept.
    """
    lines = find_redactor(os.environ)(without_colours(output)).splitlines()
    content = "".join(f"{plain(line)}\n" for line in lines).encode(errors="replace")
    folder = cache / "failures"
    path = folder / f"{sha256(content)[:SHORT_ID]}.log"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.write_bytes(content)
    except OSError as error:  # the failure itself matters more
        logger.warning("the output of the check was not saved: %s", error)
        return ""
    with suppress(OSError):  # another command may be removing the same files
        others = sorted(set(folder.glob("*.log")) - {path}, key=os.path.getmtime, reverse=True)
        for old in others[KEPT_FILES - 1 :]:
            old.unlink()
    return str(path)
