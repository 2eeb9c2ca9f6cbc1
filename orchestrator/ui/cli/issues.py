"""`convoy run --issue`: reads issues, and has the user confirm those of strangers."""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

import typer

from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal, read_issues
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_note
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.git.forge.connect import open_forge, require_host
from codeconvoy.workers.git.remotes import find_target
from codeconvoy.workers.git.source import open_source, ref_name
from codeconvoy.workers.git.transport import read_transport


def goals_of_issues(
    repository: str, numbers: Sequence[int], remote: str, trusted: Sequence[str], cache: Path
) -> dict[int, str]:
    """Return the goal of each issue of a local repository's remote.

    Raises:
        BadInput: an issue can't be read, or is a stranger's and was not confirmed.
        Unavailable: the forge can't be reached.
    """
    source = open_source(repository, "HEAD", cache)
    url = find_target(source, ref_name(source, "HEAD"), PullRequestSpec(remote=remote)).base_url
    host = require_host(url, os.environ, read_transport(source, follows_user=True).host_name)

    async def read() -> list[IssueGoal]:
        async with open_forge(host, url) as forge:
            return await read_issues(forge, numbers, trusted)

    goals = asyncio.run(read())
    for goal in goals:
        if goal.doubt:
            _confirm(goal)
        else:
            print_note(f"Issue {goal.number}: {goal.text.partition(chr(10))[0]}")
    return {goal.number: goal.text for goal in goals}


def _confirm(goal: IssueGoal) -> None:
    quoted = "\n".join(f"  | {line}" for line in goal.text.split("\n"))
    print_note(
        f"Issue {goal.number} needs your approval, because {goal.doubt}. An agent would get:\n{quoted}"
    )
    if not is_interactive():
        remedy = f"Confirm it at a terminal, or add --trust {goal.author or 'LOGIN'}"
        raise BadInput(f"--issue {goal.number}", goal.doubt, remedy)
    if not typer.confirm("Give this text to an agent?", err=True):
        raise BadInput(f"--issue {goal.number}", "it was not confirmed", "Give the goal in your own words")
