"""Finds the checks to expect on a pull request whose base requires none."""

from contextlib import suppress

from codeconvoy.schemas.pull_records import CiOutcome, PullRequestState
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.workers.git.forge.api import ForgeRefusal
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest

_COMPARED = 3
_VERDICTS = (CiOutcome.SUCCEEDED, CiOutcome.FAILED)


async def read_usual_checks(forge: Forge, pull: PullRequest) -> tuple[str, ...]:
    """Name the checks that all of the latest pull requests had. Others probably depend on the changed paths.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    recent = await forge.recent_pull_requests()
    others = [other for other in recent if other.base == pull.base and other.number != pull.number]
    # An open one may still lack its late checks.
    merged = [other for other in others if other.state is PullRequestState.MERGED]
    found: list[set[str]] = []
    for other in (merged or others)[:_COMPARED]:
        with suppress(ForgeRefusal):  # its commit may be gone
            decided = {check.name for check in await forge.checks(other, []) if check.outcome in _VERDICTS}
            if names := decided - {STATUS_NAME}:
                found.append(names)
    return tuple(sorted(set.intersection(*found))) if found else ()
