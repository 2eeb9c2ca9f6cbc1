"""Checks commands about tasks, and sends them as any other program does: as JSON on `submissions`."""

import re
import uuid
from collections.abc import Mapping

import msgspec

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.jobs.submit import ANSWER_SECONDS, request, write
from codeconvoy.schemas.commands import AnswerCommand, TaskCommand, TellCommand
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.messages import MAX_MESSAGE_BYTES
from codeconvoy.workers.bus.protocol import Outgoing

_UNWRITABLE = re.compile("[\0\ud800-\udfff]")
_FIELDS = (
    "Give command (tell, answer, approve or reject), job_id, task_id and text; for an answer also question"
)


def read_command(fields: Mapping[str, object]) -> TaskCommand:
    """Return the command that decoded JSON stands for.

    Raises:
        BadInput: a field is missing, unknown or wrong.
    """
    try:
        command: TaskCommand = msgspec.convert(fields, TaskCommand)
    except (msgspec.ValidationError, UnicodeError) as error:
        raise BadInput("command", str(error), _FIELDS) from error
    for name in ("job_id", "task_id", "by"):
        if not getattr(command, name).isprintable():
            raise BadInput(name, "it holds a character that is not printable", "Leave that out")
    if command.text or isinstance(command, TellCommand | AnswerCommand):
        check_text(command.text)
    return command


def check_text(text: str) -> None:
    """Check the text of a message.

    Raises:
        BadInput: it is empty, too long, or not text.
    """
    if not text.strip():
        raise BadInput("text", "it is empty", "Write what the agent should know")
    if _UNWRITABLE.search(text):
        raise BadInput("text", "it is not valid UTF-8, or holds a zero byte", "Send plain text")
    if (size := len(text.encode())) > MAX_MESSAGE_BYTES:
        reason = f"it has {size:,} bytes, more than {MAX_MESSAGE_BYTES:,}"
        raise BadInput("text", reason, "Shorten it, or send it in parts")


async def send_command(fleet: Fleet, command: TaskCommand, key: str = "") -> str:
    """Send a command, and return the id of the job that has taken it: its own, or a follow-up.

    A command that is sent again under the same `key` has no second effect.

    Raises:
        BadInput: the command is refused.
        Unavailable: the broker can't be reached, or no orchestrator answers.
    """
    read_command(msgspec.to_builtins(command))
    record = Outgoing(fleet.topics.submissions, key or uuid.uuid4().hex, msgspec.json.encode(command))
    job_id = await request(
        fleet, record.key, lambda: write(fleet, fleet.tracing.stamped([record])), ANSWER_SECONDS
    )
    if job_id is None:
        remedy = "Check that `convoy orchestrator` runs. The command is stored, so don't send it again"
        raise Unavailable("orchestrator", f"no answer within {ANSWER_SECONDS:.0f} s", remedy)
    return job_id
