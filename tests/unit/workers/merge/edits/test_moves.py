import pytest

from codeconvoy.workers.merge.edits.moves import drop_backups, find_moved_blocks, may_have_moved
from codeconvoy.workers.merge.lines.kinds import split_lines, strip_lines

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
