import asyncio
import threading
from concurrent.futures import Future

import pytest

from codeconvoy.workers.merge.edits import moves
from codeconvoy.workers.merge.edits.moves import drop_backups, find_moved_blocks, may_have_moved
from codeconvoy.workers.merge.lines.kinds import split_lines, strip_lines
from codeconvoy.workers.tasks.run_while import run_while
from tests.support.samples import moved_code

CART = b"class Cart:\n    rate = 10\n    items = ()\n"
LINES = set(strip_lines(CART))


@pytest.mark.parametrize(("target", "is_sure"), [("cart.py", True), ("cart_copy.py", False)])
def test_a_move_to_the_name_of_a_backup_is_only_suspected(target, is_sure):
    blocks = find_moved_blocks({"shop.py": split_lines(CART)}, {target: split_lines(CART)}, ["shop.py"])
    assert bool(blocks) == is_sure
    assert may_have_moved(LINES, LINES)
    assert drop_backups({target: LINES}, LINES, stayed=set()) == [target]


def test_a_file_whose_lines_are_also_elsewhere_is_a_backup():
    assert drop_backups({"cart.py": LINES}, LINES, stayed=LINES) == []
    assert len(drop_backups({"cart.py": LINES, "basket.py": LINES}, LINES, stayed=set())) == 1


@pytest.mark.parametrize(
    ("line", "may_move"),
    [(b"RATE = 10", True), (b"pass", False), (b'require_relative "cart"', False), (b"* The cart.", False)],
)
def test_a_single_line_moves_only_if_it_is_distinctive_code(line, may_move):
    assert may_have_moved({line}, {line}) == may_move
    assert not may_have_moved({line}, LINES)


def test_one_of_several_lines_is_equal_by_chance():
    assert not may_have_moved(LINES, {b"rate = 10"})
    assert may_have_moved(LINES, {b"rate = 10", b"items = ()"})


def test_a_file_that_shares_only_half_of_the_lines_is_no_backup():
    older = {b"rate = 10", b"items = ()"}
    assert drop_backups({"cart.py": older}, older, stayed={b"rate = 10"}) == ["cart.py"]


HELPER = b"def check(value):\n    assert value is not None\n    return value\n"


def modules(folder, count):
    """Return files that each have the same helper, and a class of their own."""
    own = b"\n\nclass Shape%d:\n    corners = %d\n"
    return {f"{folder}/{n}.py": split_lines(HELPER + own % (n, n)) for n in range(count)}


def test_the_search_grows_no_faster_than_the_number_of_moved_files(monkeypatch):
    compared = []
    find_anchors = moves.find_anchors
    monkeypatch.setattr(moves, "find_anchors", lambda *lines: compared.append(1) or find_anchors(*lines))
    base = modules("old", 100)
    blocks = find_moved_blocks(base, modules("new", 100), base)
    assert {(block.source, block.target) for block in blocks} == {
        (f"old/{n}.py", f"new/{n}.py") for n in range(100)
    }
    assert len(compared) <= 3 * len(base)


@pytest.mark.parametrize("copies", [2, 8, 9, 30])
def test_a_helper_that_was_copied_to_several_files_follows_to_none(copies):
    mover = modules("new", copies)
    base = {"all.py": mover[f"new/{copies - 1}.py"]}
    (block,) = find_moved_blocks(base, mover, base)
    assert base["all.py"][block.old.start].startswith(b"class Shape")


@pytest.mark.parametrize("holders", [8, 9])
def test_common_lines_alone_do_not_show_where_code_went(holders):
    first, second = b"import logging\n", b"logger = logging.getLogger(__name__)\n"
    mover = {f"{n}.py": [second if n % 2 else first] for n in range(2 * (holders - 1))}
    blocks = find_moved_blocks({"a.py": [first, second]}, {"both.py": [first, second], **mover}, ["a.py"])
    assert bool(blocks) == (holders == 8)


def test_after_the_time_limit_an_edit_of_moved_code_is_an_ordinary_conflict(monkeypatch):
    base = {"shop.py": moved_code.module(moved_code.CART, moved_code.TAX, moved_code.MAIN)}
    moved = {"shop.py": moved_code.module(moved_code.TAX, moved_code.MAIN), "cart.py": moved_code.CART}
    edited = {"shop.py": base["shop.py"].replace("10", "5")}
    assert not moved_code.merge_projects(base, moved, edited)[1].clashes
    monkeypatch.setattr(moves, "MAX_SECONDS", 0)
    files, tree = moved_code.merge_projects(base, moved, edited)
    assert [clash.path for clash in tree.clashes] == ["shop.py"]
    assert files["cart.py"] == moved_code.CART


def test_the_search_ends_with_the_work_that_has_started_it():
    base = modules("old", 3)
    has_begun, was_cancelled = threading.Event(), threading.Event()
    outcome = Future()

    def search():
        has_begun.set()
        was_cancelled.wait(30)
        try:
            outcome.set_result(find_moved_blocks(base, modules("new", 3), base))
        except asyncio.CancelledError:
            outcome.set_result("stopped")

    async def is_wanted():
        return not has_begun.is_set()

    async def cancel():
        await run_while(is_wanted, asyncio.to_thread(search), 30)
        was_cancelled.set()

    asyncio.run(cancel())
    assert outcome.result(30) == "stopped"
