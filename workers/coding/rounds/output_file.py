"""Gives an agent a text that is too long for a message, as a read-only file outside its checkout."""

import logging

from codeconvoy.schemas.excerpts import without_colours
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.sandbox.sandbox import Sandbox

logger = logging.getLogger(__name__)


async def attach_output(sandbox: Sandbox, output: str) -> str:
    """Replace the file with a check's output, and return the sentence that names it."""
    plain = await sandbox.in_thread(without_colours, output)
    return await _attach(sandbox, "check-output.log", plain, "The whole output of the check's runs is in")


async def attach_diffs(sandbox: Sandbox, diffs: str) -> str:
    """Add a file with the diffs of others, and return the sentence that names it."""
    # An agent may get a further notice before it reads the file of this one.
    name = f"changes-{blob_id(diffs.encode(errors='replace'))[:8]}.diff"
    return await _attach(sandbox, name, diffs, "If you need them, the whole diffs of these files are in")


async def _attach(sandbox: Sandbox, name: str, text: str, introduction: str) -> str:
    if not text:
        return ""
    try:
        path = await sandbox.in_thread(sandbox.add_to_library, name, text.encode(errors="replace"))
    except OSError as error:  # the message has the lines that matter, so the agent can go on
        logger.warning("%s was not attached: %s", name, error)
        return ""
    return f"{introduction} {path}"
