"""A digest shows which of two workers has a program that the other lacks."""

import os

from codeconvoy.workers.machine.program_digest import digest_folders, digest_names, has_further_program


def test_only_the_worker_with_one_more_program_has_a_further_one():
    names = [f"tool-{number}" for number in range(2_000)]
    fewer = digest_names(names)
    more = digest_names([*names, "lint"])
    assert has_further_program(more, fewer)
    assert not has_further_program(fewer, more)
    assert not has_further_program(digest_names(reversed(names)), fewer)
    assert not has_further_program("", fewer), "an older version reports no programs"


def test_a_program_that_is_installed_later_is_noticed(tmp_path):
    folders = [str(tmp_path), str(tmp_path / "absent")]
    os.utime(tmp_path, (0, 0))
    assert digest_folders(folders) == digest_names([])
    (tmp_path / "lint").touch()
    assert digest_folders(folders) == digest_names(["lint"])
