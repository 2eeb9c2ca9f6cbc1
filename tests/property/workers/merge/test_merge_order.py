"""Two proposals that touch different lines of the same files come to the same, whichever lands first."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from codeconvoy.schemas.answers import AnswerKind
from tests.support.worlds.task_world import TaskWorld

LINES = 24
PATHS = ["a", "b.py", "c/d.md"]
EDITS = st.dictionaries(
    st.tuples(st.sampled_from(PATHS), st.integers(0, LINES // 4 - 1)),
    st.sampled_from(["", "{} = 0\n", "{} = 0\n{}_more = 0\n"]),
    min_size=1,
    max_size=6,
)
"""What becomes of every fourth line: by file and number."""


def content(edits: dict[tuple[str, int], str], path: str, offset: int) -> bytes:
    """A file where the lines that belong to one side are edited."""
    rows = [f"name_{number} = {number}\n" for number in range(LINES)]
    for (edited, number), text in edits.items():
        if edited == path:
            at = 4 * number + offset
            rows[at] = text.replace("{}", f"name_{at}")
    return "".join(rows).encode()


@pytest.mark.extended
@settings(max_examples=60, deadline=None)
@given(EDITS, EDITS)
def test_order_does_not_matter(one: dict[tuple[str, int], str], other: dict[tuple[str, int], str]) -> None:
    base = {path: content({}, path, 0) for path in PATHS}
    proposals = {
        name: {path: text for path in PATHS if (text := content(edits, path, offset)) != base[path]}
        for name, edits, offset in (("one", one, 0), ("other", other, 2))
    }
    results = []
    for order in (("one", "other"), ("other", "one")):
        world = TaskWorld(base)
        for name in order:
            world.propose(proposals[name], name, snapshot=0)
            world.merge()
            assert world.answer(name).kind is AnswerKind.LANDED, world.answer(name)
        results.append(world.holds())
    assert results[0] == results[1]
