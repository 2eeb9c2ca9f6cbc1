"""Gives an agent a text that is too long for a message, as a read-only file outside its checkout."""

import logging
import shlex
from collections.abc import Sequence

from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.sandbox.sandbox import Sandbox

logger = logging.getLogger(__name__)


async def attach_output(sandbox: Sandbox, output: str) -> str:
    """Write a check's output to check-output.log for the agent, and return a sentence with its path."""
    plain = await sandbox.in_thread(without_colours, output)
    return await _attach(sandbox, "check-output.log", plain, "The whole output of the check's runs is in")


async def attach_diffs(sandbox: Sandbox, diffs: str) -> str:
    """Write the diffs of others' changes to a new file for the agent, and return a sentence with its path."""
    # An agent may get a further notice before it reads the file of this one.
    name = f"changes-{blob_id(diffs.encode(errors='replace'))[:8]}.diff"
    return await _attach(sandbox, name, diffs, "If you need them, the whole diffs of these files are in")


async def attach_patches(sandbox: Sandbox, files: Sequence[LeftOut]) -> str:
    """Write the patches of `files` to your-edits.patch, and return a sentence with the `git apply` command.

    They are earlier edits of the agent that its checkout lacks.
    """
    patch = b"".join(file.patch for file in files)
    command = f"git -C {shlex.quote(sandbox.checkout_inside)} apply"
    return await _attach(sandbox, "your-edits.patch", patch, f"To bring them into your checkout: {command}")


async def _attach(sandbox: Sandbox, name: str, text: str | bytes, introduction: str) -> str:
    if not text:
        return ""
    content = text.encode(errors="replace") if isinstance(text, str) else text
    try:
        path = await sandbox.in_thread(sandbox.add_to_library, name, content)
    except OSError as error:  # the message has the lines that matter, so the agent can go on
        logger.warning("%s was not attached: %s", name, error)
        return ""
    return f"{introduction} {path}"
