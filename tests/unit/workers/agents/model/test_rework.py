"""Work that is done again continues from its earlier answer: rebuilt from the log, with what has changed."""

from dataclasses import replace

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.tasks import EditWork, TestWork
from codeconvoy.workers.agents.contract import Context, EarlierWork, Intent
from codeconvoy.workers.agents.model.prompts import build, opening
from codeconvoy.workers.llm.prompt import Prompt
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from tests.support.agents.contexts import context, edit, seen

ROLE = Role("r", RoleKind.EDIT, "", "test")
TEXT = b"".join(b"line %d\n" % number for number in range(30))
BASE, OWN, NOW = (
    seen(TEXT.replace(*by)) for by in ((b"", b""), (b"line 3\n", b"mine\n"), (b"line 25\n", b"theirs\n"))
)
READ = seen(b"b = 1\n", "b.py")
READ_NOW = seen(b"b = 2\n", "b.py")
MOVED = {"a.py": (Intent("namer", "names it"),)}


def again(work: EditWork | TestWork, former: EarlierWork, file: SeenFile, *others: SeenFile) -> Context:
    return context(work, file=file, others=others, former=former, round_=2)


def first(file: SeenFile = BASE, *others: SeenFile) -> Prompt:
    """The prompt of the first round."""
    return build(edit(file=file, others=others), ROLE)


def test_an_edit_that_did_not_land_is_continued() -> None:
    former = EarlierWork({"a.py": BASE, "b.py": READ}, {"a.py": OWN}, False, MOVED, "mine")
    prompt = build(again(EditWork(feedback=("stale: moved",)), former, NOW, READ_NOW), ROLE)
    before = first(BASE, READ)
    assert prompt.system == before.system
    begun, answer, message = opening(prompt)
    assert (begun,) == opening(before), "so the provider has it in its cache"
    assert answer.role == "assistant"
    assert "SUMMARY: mine\na.py\n<<<<<<< SEARCH\nline 0\n" in answer.content
    assert "\nmine\n" in answer.content
    assert "line 20\n" not in answer.content, "what it did not change is not said again"
    told = (
        "stale: moved",
        "(names it)",
        "-line 25\n+theirs",
        "-b = 1\n+b = 2",
        "None of your earlier",
    )
    for part in (*told, "round 2"):
        assert part in message.content
    assert "line 3\n" in message.content, "the file as it is now"


def test_of_an_edit_that_has_landed_only_what_came_after_it_is_told() -> None:
    former = EarlierWork({"a.py": BASE, "b.py": READ}, {"a.py": OWN}, has_landed=True)
    *_, message = opening(build(again(EditWork(), former, OWN, READ_NOW), ROLE))
    assert "-b = 1\n+b = 2" in message.content
    assert "-line 3" not in message.content
    assert "don't repeat them" in message.content
    merged = seen((OWN.content or b"").replace(b"line 25\n", b"theirs\n"))
    *_, message = opening(build(again(EditWork(), former, merged, READ), ROLE))
    assert "-line 25\n+theirs" in message.content
    assert "-line 3" not in message.content


def test_an_answer_may_be_of_several_files() -> None:
    former = EarlierWork(
        {"a.py": BASE, "b.py": READ}, {"a.py": OWN, "b.py": seen(None, "b.py")}, has_landed=False
    )
    _, answer, _ = opening(build(again(EditWork(also=("b.py",)), former, NOW, READ), ROLE))
    assert "\nmine\n" in answer.content
    assert "b.py\n<<<<<<< DELETE" in answer.content


def test_a_test_file_is_continued_too() -> None:
    work = TestWork(since=0, test_path="t/test_a.py", feedback=("they fail",))
    own = seen(b"x = 1\n", "t/test_a.py")
    former = EarlierWork(
        {"t/test_a.py": seen(None, own.path), "a.py": BASE}, {own.path: own}, has_landed=True
    )
    begun, answer, message = opening(build(again(work, former, NOW, own), replace(ROLE, kind=RoleKind.TEST)))
    assert "line 25\n" in begun.content
    assert "they fail" not in begun.content
    assert "t/test_a.py\n<<<<<<< WHOLE\nx = 1\n>>>>>>> WHOLE\n" in answer.content
    for part in ("they fail", "-line 25\n+theirs", "t/test_a.py\n<data"):
        assert part in message.content


def test_what_does_not_fit_together_begins_anew() -> None:
    shown = again(EditWork(), EarlierWork({"a.py": BASE}, {"a.py": OWN}, has_landed=False), NOW)
    alone = build(replace(shown, former=None), ROLE)
    assert build(shown, ROLE, len(alone.system) + len(alone.message)) == alone
    assert build(shown, ROLE).before
