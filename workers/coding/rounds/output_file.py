"""Gives an agent the whole output of a failed check, as a read-only file outside its checkout."""

import logging

from codeconvoy.schemas.excerpts import without_colours
from codeconvoy.workers.sandbox.sandbox import Sandbox

logger = logging.getLogger(__name__)


async def attach_output(sandbox: Sandbox, output: str) -> str:
    """Replace the file, and return the sentence that names it; empty if there is no such file."""

    def write() -> str:
        return sandbox.add_to_library("check-output.log", without_colours(output).encode(errors="replace"))

    try:
        path = await sandbox.in_thread(write)
    except OSError as error:  # the message has the errors, so the agent can go on
        logger.warning("the output of a check was not attached: %s", error)
        return ""
    return f"The whole output of the check's runs is in {path}"
