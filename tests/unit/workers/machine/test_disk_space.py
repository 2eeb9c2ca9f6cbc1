"""When a disk counts as full."""

import os

import pytest

from codeconvoy.workers.machine.disk_space import (
    find_full_disk,
    ignoring_full_disk,
    is_reserve_used_up,
    lacking_reserve,
)

MB = 10**6


def disk(total, free, files=10**6, free_files=10**6):
    return os.statvfs_result((1, 1, total, total, free, files, files, free_files, 0, 255))


@pytest.mark.parametrize(
    ("about", "lacking"),
    [
        (disk(10**12, 500 * MB), ""),
        (disk(10**12, 499 * MB), "500 MB"),
        (disk(200 * MB, 21 * MB), ""),
        (disk(200 * MB, 19 * MB), "20 MB"),
        (disk(10**12, 10**11, free_files=9_999), "10,000 inodes"),
        (disk(0, 0, 0, 0), ""),
    ],
)
def test_a_disk_keeps_a_reserve_that_fits_its_size(about, lacking):
    assert lacking_reserve(about) == lacking


def test_the_folder_on_the_full_disk_is_named_also_before_it_exists(tmp_path, monkeypatch):
    def statvfs(path):
        path.stat()
        return disk(10**12, 0 if path == tmp_path else 10**11)

    monkeypatch.setattr(os, "statvfs", statvfs)
    assert find_full_disk([tmp_path.parent]) is None
    assert f"the disk of {tmp_path}/cache is full" in str(
        find_full_disk([tmp_path.parent, tmp_path / "cache"])
    )


def test_only_a_full_disk_is_ignored(tmp_path):
    with ignoring_full_disk(), open("/dev/full", "w") as output:
        print("progress", file=output, flush=True)
    with pytest.raises(FileNotFoundError), ignoring_full_disk():
        (tmp_path / "absent").read_text()


@pytest.mark.parametrize(("megabytes", "is_used_up"), [(400, False), (40, True)])
def test_a_nearly_full_disk_still_has_room_for_running_tasks(monkeypatch, tmp_path, megabytes, is_used_up):
    about = os.statvfs_result((1, 10**6, 10**6, megabytes, megabytes, 0, 0, 0, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: about)
    assert find_full_disk([tmp_path]) is not None
    assert is_reserve_used_up([tmp_path]) == is_used_up
