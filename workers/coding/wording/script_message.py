"""Describes the run of a job's script: to the agent that continues its work, and to the user."""

from codeconvoy.schemas.proposals import ScriptRun
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS, last_lines
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.agents.prompt_parts import fenced

AFTER_SCRIPT = "Look at the script's edits, and do what is left to do."
_KEEP = "Keep its edits unless they are wrong or the user asks otherwise, and don't run it again."
_ONLY_REPAIR = (
    "Do only what these edits need in order to be accepted. Other agents then fix the problems that the "
    "script has left."
)


def script_message(script: ScriptRun, *, is_groundwork: bool = False) -> str:
    parts = (
        fenced("The user's script has already run for this task:", script.command),
        f"It ended with {describe_status(script.exit_code)}, and changed {script.files or 'nothing'}.",
        fenced("The end of its output:", script.output) if script.output else "",
        f"Its edits count as yours. {_KEEP}" if script.files else "",
        _ONLY_REPAIR if is_groundwork and script.files else "",
    )
    return "\n".join(filter(None, parts))


def script_example(command: str) -> str:
    """Return the text before the diff of the user's script, which a campaign's agents are to follow."""
    script = fenced("The user's script has already run, and has left your problems:", command)
    return f"{script}\n{_KEEP} Follow their example."


def unchanged_summary(script: ScriptRun) -> str:
    status = f" ({describe_status(script.exit_code)})" if script.exit_code else ""
    output = f" It printed: {last_lines(script.output, MAX_CAUSE_CHARS)}" if script.output else ""
    return f"The script had nothing to change{status}.{output}"
