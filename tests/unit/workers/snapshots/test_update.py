"""What a checkout holds after others have changed the files that its program edits."""

import os
from pathlib import Path

import pytest

from codeconvoy.schemas.events import Mode
from codeconvoy.workers.checkouts import replacement
from tests.support.samples.git_repos import git
from tests.support.worlds.checkout_world import CheckoutWorld, edits, move

TEXT = b"".join(b"line %d\n" % number for number in range(20))
MINE = TEXT.replace(b"line 0\n", b"mine 0\n")


@pytest.fixture
def place(tmp_path: Path) -> CheckoutWorld:
    return CheckoutWorld(tmp_path, {"a.py": TEXT, "b.py": b"b = 1\n"})


def test_an_edit_follows_a_file_that_others_rename(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "a.py").write_bytes(MINE)
    place.world.edit({"a.py": None, "new/a.py": TEXT})
    assert move(checkout, 1).conflicts == {}
    assert edits(checkout) == {"new/a.py": MINE}


def test_both_lines_stay_where_the_repository_asks_for_a_union(tmp_path: Path) -> None:
    place = CheckoutWorld(tmp_path, {".gitattributes": b"*.md merge=union\n", "log.md": b"1\n"})
    checkout = place.open()
    (checkout.path / "log.md").write_bytes(b"1\nmine\n")
    place.world.edit({"log.md": b"1\ntheirs\n"})
    assert move(checkout, 1).conflicts == {}
    assert edits(checkout) == {"log.md": b"1\ntheirs\nmine\n"}


def test_a_directory_makes_way_for_a_file_of_others(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "data").mkdir()
    (checkout.path / "data/x").write_bytes(b"mine\n")
    place.world.edit({"data": b"theirs\n"})
    assert move(checkout, 1).conflicts.keys() == {"data"}
    assert edits(checkout) == {"data~yours/x": b"mine\n"}
    assert (checkout.path / "data").read_bytes() == b"theirs\n"


def test_a_file_makes_way_for_a_directory_of_others(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "data").write_bytes(b"mine\n")
    place.world.edit({"data/x": b"theirs\n"})
    assert move(checkout, 1).conflicts.keys() == {"data"}
    assert edits(checkout) == {"data~yours": b"mine\n"}
    assert (checkout.path / "data/x").read_bytes() == b"theirs\n"


def test_a_symlink_that_becomes_a_file_beside_a_rename_stops_no_update(tmp_path: Path) -> None:
    place = CheckoutWorld(tmp_path, {"a.py": TEXT})
    place.world.edit({"link": b"a.py"}, mode=Mode.SYMLINK)
    checkout = place.open()
    (checkout.path / "mine").write_bytes(b"mine\n")
    place.world.edit({"link": b"text\n", "a.py": None, "b.py": TEXT})
    assert move(checkout, 2).snapshot == 2
    assert edits(checkout) == {"mine": b"mine\n"}


@pytest.mark.parametrize("branch", ["convoy-work", "fix/topic"])
def test_git_takes_nothing_of_others_back_after_a_program_has_committed(
    place: CheckoutWorld, branch: str
) -> None:
    checkout = place.open()
    if branch != "convoy-work":
        git(checkout.path, "checkout", "-b", branch)
    (checkout.path / "a.py").write_bytes(MINE)
    (checkout.path / "mine").write_bytes(b"mine\n")
    git(checkout.path, "add", ".")
    git(checkout.path, "commit", "-m", "mine")
    for number, text in enumerate((TEXT + b"theirs\n", TEXT + b"more\n"), 1):
        place.world.edit({"a.py": text, "b.py": b"b = %d\n" % (number + 1), f"new{number}": b"new\n"})
        (checkout.path / "draft").write_bytes(b"thrown away\n")
        move(checkout, number)
        assert git(checkout.path, "status", "--porcelain") == "?? draft"
        git(checkout.path, "diff", "HEAD~1")
        git(checkout.path, "stash", "--include-untracked")
        git(checkout.path, "reset", "--hard")
        assert edits(checkout) == {"a.py": MINE + text.removeprefix(TEXT), "mine": b"mine\n"}
    git(checkout.path, "checkout", "convoy-work")
    git(checkout.path, "merge", branch)
    assert edits(checkout) == {"a.py": MINE + b"more\n", "mine": b"mine\n"}


def test_a_branch_of_a_program_can_be_merged_after_others_have_changed_files(place: CheckoutWorld) -> None:
    checkout = place.open()
    git(checkout.path, "checkout", "-b", "topic")
    (checkout.path / "a.py").write_bytes(MINE)
    git(checkout.path, "commit", "-a", "-m", "mine")
    git(checkout.path, "checkout", "convoy-work")
    place.world.edit({"a.py": TEXT + b"theirs\n", "b.py": None})
    move(checkout, 1)
    git(checkout.path, "merge", "topic")
    assert edits(checkout) == {"a.py": MINE + b"theirs\n"}


def test_git_still_sees_an_earlier_edit_after_an_update(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "a.py").write_bytes(MINE)
    os.utime(checkout.path / "a.py", (1e9, 1e9))  # git reads every file that is as new as the index
    place.world.edit({"b.py": b"b = 2\n"})
    move(checkout, 1)
    assert git(checkout.path, "status", "--porcelain") == "M a.py"


def test_an_update_that_is_taken_back_keeps_what_the_program_wrote_meanwhile(tmp_path, monkeypatch):
    world = CheckoutWorld(tmp_path, {"a": b"old\n"})
    checkout = world.open()
    rename = replacement._rename
    world.world.edit({"a": b"others\n"})
    saves = [b"first\n", b"second\n"]

    def save_and_rename(*arguments):
        if saves:  # once before the exchange, and once before it is taken back
            (tmp_path / "saved").write_bytes(saves.pop(0))
            (tmp_path / "saved").rename(checkout.path / "a")
        rename(*arguments)

    monkeypatch.setattr(replacement, "_rename", save_and_rename)
    monkeypatch.setattr("codeconvoy.workers.checkouts.moving._ATTEMPTS", 1)
    assert move(checkout, 1).snapshot == 0
    assert edits(checkout) == {"a": b"second\n"}
