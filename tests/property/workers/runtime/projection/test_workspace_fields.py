"""The layout of a workspace in Redis: folded in parts it is the same as folded whole."""

import asyncio
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from codeconvoy.schemas.workspace.landing import fold, required_keys
from codeconvoy.schemas.workspace.state import NO_FILE, NO_ROUND, OPEN, Workspace
from codeconvoy.workers.runtime.projection import workspace_layout as workspace_fields
from tests.support.samples.proposal_logs import logs
from tests.support.samples.workspaces import ProposalLog


class Hash:
    """The fields of a partition."""

    def __init__(self) -> None:
        self.fields: dict[str, bytes] = {}

    async def read(self, names: Sequence[str]) -> Sequence[bytes | None]:
        return [self.fields.get(name) for name in names]

    def write(self, before: Workspace | None, after: Workspace) -> None:
        for name, value in workspace_fields.dump(before, after).items():
            if value is None:
                self.fields.pop(name, None)
            else:
                self.fields[name] = value


@pytest.mark.extended
@given(logs(), st.lists(st.booleans(), min_size=30, max_size=30))
def test_a_workspace_that_is_loaded_in_parts_is_folded_as_one_in_memory(
    log: ProposalLog, evicted: list[bool]
) -> None:
    name = log.workspace.name
    stored = Hash()

    async def fold_in_parts() -> None:
        kept = None
        for offset, (record, verdict) in enumerate(zip(log.records, log.verdicts, strict=True)):
            loaded = await workspace_fields.load({name: (kept, [required_keys(record)])}, stored.read)
            before = loaded.get(name, kept)
            assert before is not None
            assert await workspace_fields.load({name: (before, [required_keys(record)])}, stored.read) == {}
            after, found = fold(before, record, offset)
            assert found == verdict
            stored.write(before, after)
            kept = None if evicted[offset % len(evicted)] else after

    asyncio.run(fold_in_parts())
    whole = Hash()
    whole.write(None, log.workspace)
    assert stored.fields == whole.fields


def test_what_is_not_there_is_remembered_and_never_written() -> None:
    stored = Hash()
    record = ProposalLog({"a": b"1"}).records[0]
    loaded = asyncio.run(workspace_fields.load({"w": (None, [required_keys(record)])}, stored.read))["w"]
    assert dict(loaded.files) == {"a": NO_FILE}
    assert dict(loaded.names) == {"a": ()}
    assert set(loaded.rounds.values()) <= {NO_ROUND}
    assert set(loaded.jobs.values()) <= {OPEN}
    stored.write(None, loaded)
    assert set(stored.fields) == {"w:w"}
