"""A slow removal of the cache is noticed from its first file on."""

import subprocess

import pytest

from codeconvoy.schemas.errors import CacheEmptied
from codeconvoy.workers.prepared.cache import PreparedCache
from codeconvoy.workers.prepared.prepared import Manifest
from codeconvoy.workers.tasks.cache_watch import watching_cache


def install(folder):
    for number in range(20):
        package = folder / "layer" / f"package{number % 5}"
        package.mkdir(parents=True, exist_ok=True)
        (package / f"{number}.js").touch()


def test_the_first_removed_file_repeats_only_the_running_task(tmp_path):
    with watching_cache(tmp_path) as check:
        result = PreparedCache(tmp_path / "prepared", 1).add("key", Manifest("", (), 0), install)
        subprocess.run(["find", result.directory, "-delete", "-quit"], check=True)
        del result
        with pytest.raises(CacheEmptied):
            check()
    with watching_cache(tmp_path) as check:
        check()


def test_an_eviction_is_no_loss_but_a_removed_folder_is(tmp_path):
    results = PreparedCache(tmp_path / "prepared", 1)
    with watching_cache(tmp_path) as check:
        results.add("key", Manifest("", (), 0), install)
        results.remove("key", lambda manifest: True)
        check()
        (tmp_path / "prepared").rmdir()
        with pytest.raises(CacheEmptied):
            check()
