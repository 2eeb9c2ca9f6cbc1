"""Checks a job's `script`."""

import re
from collections.abc import Iterator
from os.path import exists, isfile
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobMode, JobSpec

MAX_SCRIPT_BYTES = 16_000
"""A script is quoted for a shell and for agents, and Linux limits one argument to 128 KiB."""
_PROGRAM_FILE = re.compile(r"\s*(?:(?:sh|bash|python3?|node|perl|ruby) +)?(?P<path>[\w.][\w./-]*)(?:\s|$)")


def script_problems(spec: JobSpec) -> Iterator[BadInput]:
    if not spec.script:
        return
    if spec.script.isspace() or "\0" in spec.script:
        yield BadInput("script", "it is blank or binary", "Give a shell command, or leave it out")
    if len(spec.script.encode(errors="replace")) > MAX_SCRIPT_BYTES:
        remedy = "Commit it or publish it as a package, and give the command that runs it"
        yield BadInput("script", f"it has more than {MAX_SCRIPT_BYTES:,} bytes", remedy)
    if spec.groundwork:
        remedy = "Let the script lay the groundwork, or leave out one of them"
        yield BadInput("script", "both it and groundwork would be the first task", remedy)
    is_continued = spec.purpose.is_continuation  # goals may have been added
    has_several = len(spec.goals or spec.tasks) > 1 and not is_continued
    if any((JobMode.FILES in spec.mode, spec.planner, spec.plans_goals, has_several)):
        remedy = "Give one goal to a coding agent, without a plan or files"
        yield BadInput("script", "it runs once, for one goal", remedy)


def check_script_file(script: str, here: Path, target: Path) -> None:
    """Refuse a script that runs a file of the folder `here`, which a target's clone lacks."""
    match = _PROGRAM_FILE.match(script)
    if match and isfile(here / match["path"]) and not exists(target / match["path"]):
        reason = f"{match['path']!r} is not in the target, and the sandbox has only the target's files"
        raise BadInput("--script", reason, f'Pass its text: --script "$(cat {match["path"]})"')
