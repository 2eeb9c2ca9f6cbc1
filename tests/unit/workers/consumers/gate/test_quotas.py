"""The gate in a campaign: which changes land, which go back, and how often the finder runs."""

import pytest

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import Relocated, UnreadableFinder
from codeconvoy.schemas.parts.campaign_records import Finder, Quota
from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.workers.consumers.gate.quotas import QuotaRule, written_lines
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from tests.support.worlds.campaign_world import census_of
from tests.support.worlds.gate_world import GateWorld
from tests.support.worlds.preparing import Project


class Campaign(GateWorld):
    """Each word `old` is a problem, unless a file holds `pardon NAME`. `crash` crashes the finder."""

    def __init__(self, files):
        super().__init__(files)
        self.counted = set()
        self.unseen = None
        world = self

        class Rule(QuotaRule):
            async def _count(self, stack, prefix, finder, is_fresh=False):
                edited = {path: stack.blobs[entry.blob] for path, entry in stack.edited(prefix).items()}
                return world.count(world.holds() | edited)

            async def _written(self, stack, position):
                blobs = {ids.blob_id(text): text for text in world.holds().values()}
                return written_lines(stack, position, blobs.__getitem__)

            async def _unseen_file(self, stack, low, high, *_):
                paths = (path for item in stack.items[low:high] for path, _, _ in item.changed)
                return world.unseen if world.unseen in paths else None

        self.gate.quotas = Rule(None, None, PATTERN_REDACTOR)

    def count(self, files):
        self.counted.add(frozenset(files.items()))
        everything = b" ".join(files.values())
        if b"crash" in everything:
            return UnreadableFinder("it crashed")
        guilty = {path: text for path, text in files.items() if f"pardon {path}".encode() not in everything}
        return census_of(
            Problem(path, 1, "old") for path, text in guilty.items() for _ in range(text.count(b"old"))
        )

    def fix(self, path, files=None, **fields):
        claims = tuple(census_of([Problem(path, 1, "old")]).counts)
        self.queue(
            path, files or {path: b"new"}, quota=Quota(finder=Finder(command="lint"), claims=claims, **fields)
        )

    def answer(self, task):
        return self.log.workspace.round(task).answer


FILES = dict.fromkeys("abcdefgh", b"old")


def test_one_run_of_the_finder_clears_a_batch():
    world = Campaign(FILES)
    for path in FILES:
        world.fix(path)
    world.drain()
    assert world.holds() == dict.fromkeys(FILES, b"new")
    assert (len(world.counted), len(world.requests)) == (2, 1)


@pytest.mark.parametrize(
    ("content", "cause"),
    [(b"old!", "fixes none"), (b"crash", "the finder fails with this change: it crashed")],
)
def test_only_the_change_that_misses_its_quota_goes_back(content, cause):
    world = Campaign(FILES)
    for path in FILES:
        world.fix(path, {path: content} if path == "d" else None)
    world.drain()
    assert world.holds() == dict.fromkeys(FILES, b"new") | {"d": b"old"}
    assert world.answer("d").misses_quota
    assert cause in world.answer("d").check_cause
    assert world.answer("d").check_output != "no output"


@pytest.mark.parametrize(
    ("was_questioned", "forbids", "kind"),
    [
        (False, False, AnswerKind.SENT_BACK),
        (True, False, AnswerKind.LANDED),
        (True, True, AnswerKind.REFUSED),
    ],
)
def test_a_change_that_fails_the_positive_control_counts_as_silencing(was_questioned, forbids, kind):
    world = Campaign(FILES)
    world.unseen = "b"
    world.fix("a")
    claims = tuple(census_of([Problem("b", 1, "old")]).counts)
    quota = Quota(finder=Finder(command="lint"), claims=claims, forbids_silencing=forbids)
    world.queue("b", {"b": b"new"}, quota=quota, was_questioned=was_questioned)
    world.fix("c")
    world.drain()
    assert [world.answer(task).kind for task in "abc"] == [AnswerKind.LANDED, kind, AnswerKind.LANDED]
    assert len(world.answer("b").weakened) == (0 if forbids else 1)
    assert any("b" in run.stack.edited(run.prefix) for run in world.requests) == (kind is AnswerKind.LANDED)


@pytest.mark.parametrize("lasts", [1, 2])
def test_a_miss_counts_only_if_it_recurs_after_a_new_run_on_the_head(lasts):
    world = Campaign({"a.txt": b"old"})
    count = world.gate.quotas._count
    runs = []

    class Rule(type(world.gate.quotas)):
        async def _count(self, stack, prefix, finder, is_fresh=False):
            runs.append((prefix, is_fresh))
            has_crashed = prefix == 1 and len(runs) <= 2 * lasts
            if has_crashed:
                return UnreadableFinder("it crashed")
            return await count(stack, prefix, finder)

    world.gate.quotas = Rule(None, None, PATTERN_REDACTOR)
    world.fix("a.txt", {"a.txt": b"new"})
    world.drain()
    assert runs[:4] == [(0, False), (1, False), (0, True), (1, True)]
    assert bool(world.blamed()) == (lasts == 2)


def test_a_change_that_crashes_the_finder_moves_to_a_runner_with_more_programs():
    world = Campaign(FILES)
    world.fix("a", {"a": b"crash"})
    with relocatable(Relocation(with_more_programs=lambda: ["other"])), pytest.raises(Relocated):
        world.drain()
    assert not world.blamed()


def test_the_fixes_of_others_do_not_cover_new_problems():
    world = Campaign(FILES)
    world.fix("a", {"a": b"new", "x": b"old old"})
    for path in "bcd":
        world.fix(path)
    world.drain()
    assert world.blamed() == {"a"}
    assert "x" not in world.holds()


def test_a_change_whose_problems_are_gone_ends_without_a_change():
    world = Campaign(FILES)
    world.fix("a", {"a": b"pardon b"})
    world.drain()
    world.fix("b")
    world.drain()
    assert (world.answer("b").kind, world.holds()["b"]) == (AnswerKind.LANDED, b"old")


def test_a_change_is_not_dropped_for_one_that_then_fails_the_check():
    world = Campaign(FILES)
    world.fix("a", {"a": b"pardon b broken"})
    world.fix("b")
    world.drain()
    assert (world.blamed(), world.holds()["b"]) == ({"a"}, b"new")


def test_the_part_of_a_batch_that_passes_the_check_is_counted_again():
    world = Campaign(FILES)
    world.fix("a", {"a": b"new", "x": b"old old"})
    world.fix("b", {"b": b"pardon x broken"})
    world.drain()
    assert (world.blamed(), world.holds()) == ({"a", "b"}, FILES)


def test_if_the_finder_fails_on_the_head_the_queue_moves_and_nothing_lands():
    world = Campaign(FILES | {"x": b"crash"})
    world.fix("a")
    world.queue("other job", {"y": b"old"})
    world.drain()
    assert (world.answer("a").kind, world.holds()["a"], world.holds()["y"]) == (
        AnswerKind.VOID,
        b"old",
        b"old",
    )


class Compiler(Campaign):
    """Stops at a file's word `old`. Without one, it lists each line with `bad`."""

    def count(self, files):
        lines = list(enumerate(files["a"].decode().split("\n"), 1))
        word = "old" if b"old" in files["a"] else "bad"
        return census_of((Problem("a", at, word) for at, line in lines if word in line), is_partial=True)


@pytest.mark.parametrize(("content", "blamed"), [(b"new\n\nbad 1\nbad 2", set()), (b"bad 3\nbad 4", {"a"})])
def test_problems_that_a_fix_uncovers_in_its_file_are_not_its_own(content, blamed):
    world = Compiler({"a": b"old\nbad 1\nbad 2"})
    world.fix("a", {"a": content})
    world.drain()
    assert world.blamed() == blamed


@pytest.mark.parametrize(("edit", "is_blamed"), [(b"pardon = 'b.py' + (", True), (b"pardon = 'b.py'", False)])
def test_a_syntax_error_that_the_finder_hides_is_no_common_cause(tmp_path, edit, is_blamed):
    files = {"a.py": b"old", "b.py": b"old"}
    world = Campaign(files)
    base = Project(tmp_path, files).tree()

    class Rule(QuotaRule):
        async def _tree(self, stack, prefix):
            if prefix:
                return base.with_file("a.py", edit)
            return base

        async def _run(self, stack, finder, tree, is_fresh=False, is_head=False):
            if tree is base:
                return world.count(files)
            is_planted = b"old" in tree.contents.read(tree.files["a.py"].blob)
            return census_of([Problem("a.py", 1, "old")] if is_planted and not is_blamed else [])

        async def _written(self, stack, position):
            return ()

    world.gate.quotas = Rule(None, None, PATTERN_REDACTOR)
    world.fix("a.py", {"a.py": edit})
    world.drain()
    assert world.holds()["a.py"] == (b"old" if is_blamed else edit)
    assert not is_blamed or "a.py has a syntax error" in world.answer("a.py").check_cause


@pytest.mark.parametrize(("content", "lands"), [(b"old old", True), (b"crash", False)])
def test_groundwork_may_raise_the_count_but_not_break_the_finder(content, lands):
    world = Campaign({"a": b"old"})
    world.queue("first", {"helper": content}, quota=Quota(finder=Finder(command="lint"), is_groundwork=True))
    world.drain()
    assert ("helper" in world.holds()) == lands


class TypeChecker(Campaign):
    """Lists the lines with `old`, and those with `call` once the file a says `None`."""

    def count(self, files):
        words = (b"old", b"call") if b"None" in files["a"] else (b"old",)
        lines = ((path, at, line) for path in files for at, line in enumerate(files[path].split(b"\n"), 1))
        return census_of(
            Problem(path, at, line.decode()) for path, at, line in lines if line.startswith(words)
        )


@pytest.mark.parametrize(
    ("callers", "knows_revealed", "lands"), [(2, False, False), (2, True, True), (50, False, True)]
)
def test_a_fix_that_reveals_problems_lands_and_its_agent_gets_a_few_once(callers, knows_revealed, lands):
    world = TypeChecker({"a": b"old", "b": b"call\n" * callers, "c": b"old"})
    world.fix("c")
    world.fix("a", {"a": b"None"}, knows_revealed=knows_revealed)
    world.drain()
    assert (world.holds()["a"] == b"None", world.answer("a").has_revealed) == (lands, not lands)
    assert world.holds()["c"] == b"new"


@pytest.mark.parametrize("content", [b"old (must stay)\ncall", b"None\ncall\nx\ncall"])
def test_a_remark_on_a_listed_line_or_a_copy_of_a_faulty_one_is_no_fix(content):
    world = TypeChecker({"a": b"old\ncall", "b": b"old"})
    world.fix("a", {"a": content}, knows_revealed=True)
    world.drain()
    assert "removes 1 problem, but adds 1" in world.answer("a").check_cause
