"""Any edit can be said in blocks that give exactly its bytes, or is not said at all."""

from hypothesis import given
from hypothesis import strategies as st

from codeconvoy.workers.agents.contract import EarlierWork, FileEdit
from codeconvoy.workers.agents.model.edit_format import propose
from codeconvoy.workers.agents.model.rework import as_answer
from tests.support.agents.contexts import seen

LINES = st.sampled_from(
    ["", "a", "b", "    c", "é", "=======", "<<<<<<< SEARCH", ">>>>>>> REPLACE", "```", "x\r"]
)
CONTENTS = st.none() | st.builds(
    lambda lines, end: ("\n".join(lines) + end).encode(),
    st.lists(LINES, max_size=12),
    st.sampled_from(["", "\n"]),
)


def former(base: bytes | None, own: bytes | None) -> EarlierWork:
    return EarlierWork({"a.py": seen(base)}, {"a.py": seen(own)}, has_landed=False, summary="x\ny")


@given(CONTENTS, CONTENTS)
def test_the_answer_gives_the_edit(base: bytes | None, own: bytes | None) -> None:
    answer = as_answer(former(base, own))
    if answer is not None:
        expected = () if base == own else (FileEdit("a.py", own),)
        assert propose(answer, {"a.py": base}).files == expected


@given(st.lists(st.sampled_from("abcdef"), max_size=30), st.lists(st.sampled_from("abcdef"), max_size=30))
def test_plain_text_can_always_be_said(base: list[str], own: list[str]) -> None:
    before, after = ("".join(f"{line}\n" for line in lines).encode() for lines in (base, own))
    assert as_answer(former(before, after)) is not None
