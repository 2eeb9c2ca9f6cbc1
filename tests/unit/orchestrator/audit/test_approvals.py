"""The audit finds a change that is not what its reviewers approved."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.audit.audit import Sources, audit
from codeconvoy.orchestrator.audit.report import Check, Report
from codeconvoy.schemas.job_spec import AcceptSpec, JobSpec, Pipeline
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from tests.support.git_repos import repository
from tests.support.memory_fleet import CODEC, MemoryFleet, approving, replacing
from tests.support.workspaces import edit


@pytest.mark.parametrize(
    ("spoil", "faults"),
    [
        (lambda one: one, []),
        (lambda one: replace(one, approval=None), ["it has no approval"]),
        (lambda one: replace(one, edits=(edit("a", b"1", b"3"),)), ["a differs from the approved proposal"]),
        (
            lambda one: replace(one, edits=(*one.edits, edit("b", None, b"3"))),
            ["b differs from the approved proposal"],
        ),
    ],
)
def test_a_release_is_compared_with_the_approved_proposal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spoil: Callable[[Proposed], Proposed], faults: list[str]
) -> None:
    release = HeldProposals.release

    async def spoiled(*arguments) -> Proposed:
        return spoil(await release(*arguments))

    monkeypatch.setattr(HeldProposals, "release", spoiled)
    spec = JobSpec(
        repository=str(repository(tmp_path / "repo", {"a": b"1"})),
        goal="Count",
        files=("a",),
        pipeline=Pipeline(review=(), test=()),
        accept=AcceptSpec(reviewers=("reviewer",)),
    )

    async def run() -> Report:
        fleet = MemoryFleet({"generator": replacing(b"1", b"2"), "reviewer": approving}, tmp_path / "cache")
        async with fleet.running():
            await fleet.do("job", spec)
        return await audit(
            Sources(fleet.bus, CODEC, fleet.topics, fleet.store, fleet.workspaces(), fleet.cache)
        )

    report = asyncio.run(run())
    assert report.changes == 1
    assert [(one.check, one.what) for one in report.kept] == [
        (Check.UNAPPROVED, f"change 1: {one}") for one in faults
    ]
