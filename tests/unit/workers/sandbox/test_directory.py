"""Files below a directory that an untrusted program may change."""

from pathlib import Path

import pytest

from codeconvoy.workers.sandbox.directory import Directory


@pytest.mark.parametrize("path", ["../secret", "a/../../secret", "link/secret"])
def test_no_path_leads_out_of_a_directory(tmp_path: Path, path: str) -> None:
    (tmp_path / "secret").write_text("of the host")
    root = tmp_path / "root"
    (root / "a").mkdir(parents=True)
    (root / "link").symlink_to(tmp_path)
    with Directory(root) as directory:
        assert directory.read(path, 100) is None
        with pytest.raises(OSError):
            directory.write(path, b"overwritten")
    assert (tmp_path / "secret").read_text() == "of the host"
