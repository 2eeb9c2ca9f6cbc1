"""How the checkouts of a process divide inotify's limits."""

from contextlib import ExitStack, closing
from functools import cache
from pathlib import Path

import pytest

from codeconvoy.workers.sandbox import opened_files
from codeconvoy.workers.sandbox.opened_files import OpenedFiles
from tests.support.worlds.preparing import plant

FOLDERS = [f"d{number}" for number in range(6)]
FILES = [f"{folder}/x" for folder in FOLDERS]


@pytest.mark.parametrize(("is_first_exact", "watched"), [(False, [3, 3, 3]), (True, [6, 3, 0])])
def test_checkouts_share_one_instance_and_divide_the_watches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_first_exact: bool, watched: list[int]
) -> None:
    monkeypatch.setattr(opened_files, "_allowance", {"max_user_instances": 1, "max_user_watches": 9}.get)
    monkeypatch.setattr(opened_files, "_shares", cache(opened_files._Shares))
    with ExitStack() as stack:

        def watch(name: str, is_exact: bool = False) -> OpenedFiles:
            plant(tmp_path / name, dict.fromkeys(FILES, ""))
            opened = stack.enter_context(closing(OpenedFiles(FILES, is_exact=is_exact)))
            opened.watch(tmp_path / name, FOLDERS)
            return opened

        def read_all(name: str) -> None:
            for path in FILES:
                (tmp_path / name / path).read_text()

        checkouts = {"a": watch("a", is_first_exact), "b": watch("b"), "c": watch("c")}
        for name, count in zip(checkouts, watched, strict=True):
            read_all(name)
            assert {other: sorted(one.take()) for other, one in checkouts.items()} == {
                other: FILES[:count] if other == name else [] for other in checkouts
            }
        checkouts["a"].close()
        checkouts["b"].close()
        later = watch("d")
        read_all("d")
        assert sorted(later.take()) == FILES
