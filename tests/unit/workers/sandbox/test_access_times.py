"""What a program has read, from the access times of its files."""

import os

from codeconvoy.workers.sandbox.access_times import SEARCH_FILES, Reads


def read_at(seconds: float, inode: int) -> os.stat_result:
    """A file that was read at this time."""
    return os.stat_result(
        (0o100644, inode, 0, 1, 0, 0, 0, int(seconds), 0, 0), {"st_atime_ns": int(seconds * 1e9)}
    )


def test_a_search_makes_known_again_what_the_program_has_read_one_by_one() -> None:
    names = [f"{number}.py" for number in range(SEARCH_FILES)]
    reads = Reads(are_recorded=True)
    reads.watch({name: read_at(0, inode) for inode, name in enumerate(names)})
    reads.note(
        {name: read_at(10, 0) if name == names[0] else read_at(0, inode) for inode, name in enumerate(names)},
        1,
    )
    assert reads.single == {names[0]: 1}
    reads.note({name: read_at(20, inode) for inode, name in enumerate(names)}, 2)
    assert reads.single == {names[0]: 2}
