"""Finds out whether a repository has CI, and which checks to expect if its base requires none."""

import asyncio
from contextlib import suppress

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.pull_records import CiEvidence, PullRequestState
from codeconvoy.schemas.pull_request.ci_verdict import VERDICTS
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.forge.protocol import Forge
from codeconvoy.workers.git.remote.outgoing import CI_GLOBS
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import files_of

_COMPARED = 3


async def read_usual_checks(forge: Forge, base: str, own_number: int = 0) -> tuple[str, ...]:
    """Return the names of the CI checks that ran on each of the last three pull requests into `base`.

    Merged pull requests are preferred. A check that only some had probably depends on the changed paths.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    recent = await forge.recent_pull_requests()
    others = [other for other in recent if other.base == base and other.number != own_number]
    # An open one may still lack its late checks.
    merged = [other for other in others if other.state is PullRequestState.MERGED]
    found: list[set[str]] = []
    for other in (merged or others)[:_COMPARED]:
        with suppress(ForgeRefusal):  # its commit may be gone
            decided = {check.name for check in await forge.checks(other, []) if check.outcome in VERDICTS}
            if names := decided - {STATUS_NAME}:
                found.append(names)
    return tuple(sorted(set.intersection(*found))) if found else ()


async def find_ci_evidence(forge: Forge, repo: pygit2.Repository, base: str, tip: str) -> CiEvidence:
    """Return the strongest sign that CI will report on a new pull request into `base`."""
    if await read_usual_checks(forge, base):
        return CiEvidence.OTHER_PULLS
    if any(check.name != STATUS_NAME for check in await forge.base_checks(base, tip)):
        return CiEvidence.BASE
    has_files = await asyncio.to_thread(lambda: any(matches(CI_GLOBS, path) for path in files_of(repo, tip)))
    return CiEvidence.FILES if has_files else CiEvidence.NONE


async def require_ci(forge: Forge, source: Source, base: str, ci: CiSpec | None) -> None:
    """Raise `BadInput` if the job has `--merge`, and the repository shows no sign of CI.

    The caller uses this for a job without a local check, whose work would be merged untested.
    """
    if ci is None or not ci.merge or ci.checks:
        return
    evidence = await find_ci_evidence(forge, source.repo, base, source.commit)
    if evidence is CiEvidence.NONE and not await forge.required_checks(base, (), []):
        reason = f"{forge.url} shows no CI, and there is no local check, so nothing would test the work"
        remedy = "Set `check` in convoy.toml, name a check of CI with --ci-check, or leave out --merge"
        raise BadInput("pull_request.ci.merge", reason, remedy)
