"""Which answers a validator objects to."""

from dataclasses import replace

import msgspec
import pytest

from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.agents.validators import keeps_insertions, not_emptied, python_parses, sound_merge
from tests.support.agents import contexts


@pytest.mark.parametrize(
    "goal",
    [
        "Empty a.py",
        "Empty the file",
        "Make a.py an empty file",
        "pkg/a.py shall be empty.",
        "Clear the contents of `pkg/a.py`",
        "Truncate a.py, we write it anew tomorrow",
        "Leave a.py blank",
        "Replace a.py by an empty file",
        "Remove the code of a.py: it should become empty (nobody needs it)",
        "Erase everything in it",
        "Keep the package, but with an empty a.py",
    ],
)
def test_a_file_is_emptied_where_the_task_asks_for_it(goal: str) -> None:
    answer = Edits((FileEdit("a.py", b""),))
    assert not not_emptied(contexts.edit(goal=goal), answer)
    assert not not_emptied(contexts.context(EditWork(feedback=(goal,))), answer)


@pytest.mark.parametrize(
    "goal",
    [
        "Handle empty lists in one()",
        "Make empty strings an error",
        "Clear the cache after each call",
        "Do not empty the file",
        "The file must never be empty.",
        "Say clearly what is missing",
        "Leave a blank line before each class",
        "Truncate long names",
        "improve it",
    ],
)
def test_else_it_is_not(goal: str) -> None:
    for content in (b"", b"\n \n", b"\xef\xbb\xbf\n", "\n".encode("utf-16")):
        (said,) = not_emptied(contexts.edit(goal=goal), Edits((FileEdit("a.py", content),)))
        assert "would be blank" in said


def test_what_had_no_content_may_have_none() -> None:
    answer = Edits((FileEdit("a.py", b""),))
    for before in (None, b"", b"\n"):
        assert not not_emptied(contexts.edit(file=contexts.seen(before)), answer)


def test_a_side_of_a_conflict_may_have_emptied_the_file() -> None:
    answer = Edits((FileEdit("a.py", b""),))
    assert not not_emptied(contexts.merging(b"a\n", (b"b\n", b"")), answer)
    assert not_emptied(contexts.merging(), answer)


OWN = contexts.BASE + b"\n\ndef own():\n    return 'own'\n"
THEIRS = b"import theirs\n\n\n" + contexts.BASE
BOTH = b"import theirs\n\n\n" + OWN


@pytest.mark.parametrize(
    ("now", "has_landed", "files", "objection"),
    [
        (THEIRS, False, {"a.py": BOTH}, ""),
        (THEIRS, False, {"a.py": OWN}, "others have done meanwhile: 'import theirs'"),
        (THEIRS, False, {}, "your earlier answer had: 'def own():'"),
        (THEIRS, False, {"a.py": None}, "others have done meanwhile: 'import theirs'"),
        (THEIRS, False, {"a.py": None, "b.py": BOTH}, ""),
        (BOTH, True, {"a.py": THEIRS}, ""),
        (BOTH, True, {"a.py": OWN}, "others have done meanwhile: 'import theirs'"),
    ],
    ids=[
        "both",
        "own text",
        "no changes",
        "deleted",
        "moved",
        "own part taken back",
        "others' part taken back",
    ],
)
def test_work_that_is_done_again(
    now: bytes, has_landed: bool, files: dict[str, bytes | None], objection: str
) -> None:
    context = contexts.rework(now, OWN, has_landed=has_landed)
    edits = tuple(FileEdit(path, content) for path, content in files.items())
    said = keeps_insertions(context, Edits(edits))
    assert objection in " ".join(said) if objection else said == ()
    assert keeps_insertions(context, Edits(edits, "DROPPED: not needed any more")) == ()


def test_a_merge_by_regions_keeps_both_additions() -> None:
    sides = (contexts.BASE + b"a = 1\n", contexts.BASE + b"b = 2\n")
    context = contexts.merging(contexts.BASE, sides)
    assert sound_merge(context, Edits((FileEdit("a.py", contexts.BASE + b"a = 1\nb = 2\n"),))) == ()
    for content in (*sides, contexts.BASE + b"a = 1\n# b = 2\n"):
        answer = (FileEdit("a.py", content),)
        assert "would lose what one side has" in sound_merge(context, Edits(answer))[0]
        assert sound_merge(context, Edits(answer, "DROPPED: one is enough")) == ()


def test_python_that_does_not_parse_is_left_to_its_author_or_the_check() -> None:
    context = contexts.edit()
    files = (FileEdit("a.py", b"lazy fn one() => 1\n"),)
    (question,) = python_parses(context, Edits(files))
    assert "INTENDED:" in question
    assert not python_parses(context, Edits(files, "INTENDED: the project needs a newer Python"))
    gated = msgspec.structs.replace(context.task, terms=Terms(is_gated=True))
    assert not python_parses(replace(context, task=gated), Edits(files))
