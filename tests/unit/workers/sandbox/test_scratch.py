"""Directories of processes that live or died, and what hostile programs may leave in them."""

import gc
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from codeconvoy.workers.sandbox.scratch import ScratchDirectory, remove_left_over

DEEP = "import os\nfor _ in range(3000): os.mkdir('d'); os.chdir('d')"
MAKE_AND_DIE = """
import os, pathlib, sys
from codeconvoy.workers.sandbox.scratch import ScratchDirectory
made = ScratchDirectory(pathlib.Path(sys.argv[1]))
(made.path / "file").touch()
os.kill(os.getpid(), 9)
"""


@pytest.mark.extended
def test_a_directory_is_removed_however_deep_it_is(tmp_path: Path) -> None:
    made = ScratchDirectory(tmp_path)
    subprocess.run([sys.executable, "-c", DEEP], cwd=made.path, check=True)
    made.remove()
    assert list(tmp_path.iterdir()) == []


def test_removing_follows_no_symlink(tmp_path: Path) -> None:
    canary = tmp_path / "canary"
    canary.mkdir()
    (canary / "file").write_text("alive")
    (canary / "file").chmod(0o400)
    canary.chmod(0o500)
    made = ScratchDirectory(tmp_path)
    locked = made.path / "locked"
    locked.mkdir()
    (locked / "directory").symlink_to(canary)
    (locked / "file").symlink_to(canary / "file")
    locked.chmod(0o500)
    made.remove()
    assert [path.name for path in tmp_path.iterdir()] == ["canary"]
    assert (canary / "file").read_text() == "alive"
    assert [path.stat().st_mode & 0o777 for path in (canary, canary / "file")] == [0o500, 0o400]


def test_what_a_killed_process_left_is_removed_and_nothing_else(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-c", MAKE_AND_DIE, str(tmp_path)], check=False)
    (left,) = tmp_path.iterdir()
    assert (left / "file").exists()
    mine = ScratchDirectory(tmp_path)
    (tmp_path / "other").mkdir()
    (tmp_path / f"{left.name}-link").symlink_to(tmp_path / "other")
    (tmp_path / "other" / "file").touch()
    remove_left_over([tmp_path])
    assert not left.exists()
    assert mine.path.exists()
    assert (tmp_path / "other" / "file").exists()
    mine.remove()


@pytest.mark.extended
def test_removing_leaves_no_descriptor(tmp_path: Path) -> None:
    gc.collect()  # the garbage of earlier tests may hold descriptors
    before = len(os.listdir("/proc/self/fd"))
    ScratchDirectory(tmp_path).remove()
    assert len(os.listdir("/proc/self/fd")) == before


def test_a_directory_that_is_removed_before_its_lock_is_made_again(tmp_path, monkeypatch):
    def make_and_lose(**options):
        monkeypatch.undo()
        made = tempfile.mkdtemp(**options)
        remove_left_over([tmp_path])
        return made

    monkeypatch.setattr(tempfile, "mkdtemp", make_and_lose)
    scratch = ScratchDirectory(tmp_path)
    assert list(tmp_path.iterdir()) == [scratch.path]
    scratch.remove()
