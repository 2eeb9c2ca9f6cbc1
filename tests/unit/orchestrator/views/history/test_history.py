"""A file at any moment, and the causes of a line."""

import asyncio
import time
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from codeconvoy.orchestrator.ui.cli.commands.inspect import state_json
from codeconvoy.orchestrator.ui.cli.commands.why import why_json, why_lines
from codeconvoy.orchestrator.ui.cli.common import when
from codeconvoy.orchestrator.ui.cli.terminal.file_events import describe
from codeconvoy.orchestrator.views.history.history import (
    change_at,
    events_of,
    locate,
    versions_of,
    with_contents,
    writer_of,
)
from codeconvoy.schemas.errors import BadInput
from tests.support.worlds.written_history import CONTENT, FILE, SPACE, ask, log_of, worked


def test_a_file_at_any_moment_and_what_happened_to_it(tmp_path: Path) -> None:
    async def run() -> None:
        fleet = await worked(tmp_path)
        spaces = fleet.workspaces()
        assert await locate(spaces, None, "./a.txt") == (SPACE, FILE)
        with pytest.raises(BadInput, match="unknown workspace 'other'"):
            await locate(spaces, "other", FILE)

        held = await with_contents(fleet, SPACE, await versions_of(fleet, SPACE, FILE, None))
        assert [file.change for file in held] == [0, 1, 2]
        assert held[0].content == CONTENT
        assert held[-1].content == CONTENT.replace(b"one", b"1").replace(b"two", b"2")
        assert [file.change for file in await versions_of(fleet, SPACE, FILE, 1)] == [0, 1]
        with pytest.raises(BadInput, match="has no gone"):
            await versions_of(fleet, SPACE, "gone.txt", None)
        [odd] = await with_contents(fleet, SPACE, await versions_of(fleet, SPACE, "untouched.txt", None))
        assert (state_json(odd)["encoding"], state_json(odd)["change"]) == ("base64", 0)

        assert [await change_at(spaces, SPACE, at) for at in (None, "1", "1999-01-01", "2999-01-01")] == [
            None,
            1,
            0,
            2,
        ]
        for wrong, reason in (("3", "there is no change 3"), ("yesterday", "neither a change nor a time")):
            with pytest.raises(BadInput, match=reason):
                await change_at(spaces, SPACE, wrong)

        events = await events_of(log_of(fleet), SPACE, FILE)
        assert [event.proposal for event in events] == sorted(event.proposal for event in events)
        shown = "\n".join(map(describe, events))
        assert "     1  " in shown
        assert "     2  " in shown
        assert "approved change 2 (correctness) fine" in shown

    asyncio.run(run())


@pytest.mark.extended
def test_a_time_that_was_printed_names_the_change_that_was_made_then(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run() -> None:
        spaces = (await worked(tmp_path)).workspaces()
        printed = when((await spaces.changes(SPACE))[-1].timestamp)
        assert [await change_at(spaces, SPACE, at) for at in (printed, printed.removesuffix(" UTC"))] == [
            2,
            2,
        ]

    monkeypatch.setenv("TZ", "JST-9")
    time.tzset()
    try:
        asyncio.run(run())
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.extended
def test_the_causes_of_a_line(tmp_path: Path) -> None:
    async def run() -> None:
        fleet = await worked(tmp_path)
        one = await ask(fleet, 2)
        two = await ask(fleet, 6)
        assert (one.text, one.change.role, two.text, two.change.role) == ("1", "ones", "2", "twos")
        assert {one.change.number, two.change.number} == {1, 2}
        first, second = sorted((one, two), key=lambda found: found.change.number)
        assert [change.number for change in second.before] == [1]
        assert not first.before
        assert [event.role for event in first.reviews] == ["reviewer"]
        shown = "\n".join(why_lines(second))
        for part in (f"change      {2}", "Write numbers", "job         j  succeeded", "after       change 1"):
            assert part in shown
        assert why_json(first)["change"]["number"] == 1
        with pytest.raises(BadInput, match="as the workspace's base commit has it"):
            await ask(fleet, 1)
        with pytest.raises(BadInput, match="has 6 lines"):
            await ask(fleet, 7)
        with pytest.raises(BadInput, match="base commit"):
            await ask(fleet, 2 if second is one else 6, at=1)

    asyncio.run(run())


@pytest.mark.extended
@given(st.lists(st.tuples(st.integers(0, 30), st.integers(0, 3), st.integers(0, 3)), max_size=8))
def test_the_writer_of_a_line(steps: list[tuple[int, int, int]]) -> None:
    """Lines are inserted and removed; each knows which version brought it."""
    lines = [(f"base {number}", 0) for number in range(5)]
    contents = ["".join(f"{text}\n" for text, _ in lines).encode()]
    for version, (place, removed, added) in enumerate(steps, 1):
        at = min(place, len(lines))
        lines[at : at + removed] = [(f"{version}.{number}", version) for number in range(added)]
        contents.append("".join(f"{text}\n" for text, _ in lines).encode())
    assert [writer_of(contents, line) for line in range(1, len(lines) + 1)] == [by for _, by in lines]
