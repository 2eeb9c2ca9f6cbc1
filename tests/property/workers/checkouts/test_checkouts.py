"""What is found in checkouts, and how they move, compared with the git command."""

import subprocess
from collections.abc import Mapping
from itertools import count
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.merge.lines.markers import OTHERS
from tests.support.samples.git_repos import git
from tests.support.worlds.checkout_world import CheckoutWorld, edits, move

PATHS = ("a", "b", "d/a", "d/b", "d/e/a", "e/a", "e.log")
CONTENTS = st.sampled_from([None, b"", b"1\n", b"2\n", b"3\n"])
PATTERNS = [
    "a",
    "/a",
    "d",
    "d/",
    "/d/*",
    "d/*",
    "!e/",
    "!a",
    "!/d/a",
    "*.log",
    "!e.log",
    "e/",
    "**/a",
    "d/**",
    "[ab]",
    "?",
    "d/*/a",
]
RULES = st.lists(st.sampled_from(PATTERNS), max_size=4).map(lambda rules: "\n".join(rules).encode())
LINES = st.lists(st.sampled_from([b"1\n", b"2\n", b"3\n", b"4\n"]), min_size=1, max_size=9).map(b"".join)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> CheckoutWorld:
    """One for all examples: each lands what it begins with."""
    return CheckoutWorld(tmp_path_factory.mktemp("world"), {"README": b"\n"})


names = map("checkout-{}".format, count())


def checkout_of(world: CheckoutWorld, files: Mapping[str, bytes]) -> Checkout:
    """A checkout of a snapshot that holds these files."""
    there = {path: file.entry for path, file in world.world.log.workspace.files.items() if file.entry}
    world.world.edit({**dict.fromkeys(there), **files, "README": b"\n"})
    return world.open(next(names))


def change(directory: Path, files: Mapping[str, bytes | None]) -> None:
    """Write and delete files as a program would: what is in the way is removed."""
    for path, content in files.items():
        place = directory / path
        subprocess.run(["rm", "-rf", str(place)], check=True)
        if content is not None:
            for parent in list(Path(path).parents)[-2::-1]:
                if (directory / parent).is_file():
                    (directory / parent).unlink()
                (directory / parent).mkdir(exist_ok=True)
            place.write_bytes(content)


def found_by_git(checkout: Checkout) -> dict[str, bytes | None]:
    """All that `git add --all` would add, with its content."""
    git(checkout.path, "add", "--all")
    names = git(checkout.path, "diff", "--cached", "--no-renames", "--name-only", "-z", "HEAD").split("\0")
    files = {name: checkout.path / name for name in names if name}
    return {name: path.read_bytes() if path.is_file() else None for name, path in files.items()}


@pytest.mark.extended
@settings(max_examples=40)
@given(
    before=st.dictionaries(st.sampled_from(PATHS), st.just(b"1\n"), min_size=1),
    after=st.dictionaries(st.sampled_from([*PATHS, "d", "e/a/b"]), CONTENTS),
    rules=st.dictionaries(st.sampled_from([".gitignore", "d/.gitignore"]), RULES),
)
def test_edits_are_what_git_add_would_find(
    world: CheckoutWorld, before: dict[str, bytes], after: dict[str, bytes | None], rules: dict[str, bytes]
) -> None:
    checkout = checkout_of(world, before)
    change(checkout.path, {**after, **rules})
    assert edits(checkout) == found_by_git(checkout)


@pytest.mark.extended
@settings(max_examples=40)
@given(base=LINES, mine=st.none() | LINES, others=st.none() | LINES)
def test_a_file_is_merged_as_git_does_it(
    world: CheckoutWorld, base: bytes, mine: bytes | None, others: bytes | None
) -> None:
    checkout = checkout_of(world, {"x.txt": base})
    change(checkout.path, {"x.txt": mine})
    answer = world.world.edit({"x.txt": others, "README": b"moved\n"})
    moved = move(checkout, answer.change)
    assert moved.snapshot == answer.change
    file = checkout.path / "x.txt"
    there = file.read_bytes() if file.exists() else None
    if others is None and mine not in (None, base):
        assert (there, file.with_name("x.txt~yours").read_bytes()) == (None, mine)
    elif mine is None or others is None:  # whoever has changed it keeps it
        changed = {side for side in (mine, others) if side not in (None, base)}
        assert there == next(iter(changed), None)
    else:
        assert there == merged_by_git(checkout.path.with_suffix(".git"), base, mine, others, OTHERS)


def merged_by_git(directory: Path, base: bytes, mine: bytes, others: bytes, label: str) -> bytes:
    """Both versions of a file, merged by `git merge-file`."""
    directory.mkdir()
    for name, content in {"mine": mine, "base": base, "others": others}.items():
        (directory / name).write_bytes(content)
    command = ["git", "merge-file", "-p", "-L", "yours", "-L", "base", "-L", label, "mine", "base", "others"]
    return subprocess.run(command, cwd=directory, capture_output=True).stdout
