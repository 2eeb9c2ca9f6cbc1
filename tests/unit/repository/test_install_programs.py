"""How `make` installs missing programs, on a PATH that has only a mock package manager."""

import os
import shutil
import subprocess

import pytest

from tests.support.pages import ROOT

SCRIPT = ROOT / "deploy" / "install-programs.sh"


def install(directory, uid, answer=None):
    """Ask for sh, which is there, and ssh-keygen. With an answer, standard input is a terminal."""
    scripts = {
        "id": f"echo {uid}",
        "sudo": 'exec "$@"',
        "apt-get": f'echo "$@" > called; {shutil.which("cp")} id ssh-keygen',
        "sh": 'exec /bin/sh "$@"',
    }
    for name, text in scripts.items():
        (directory / name).write_text(f"#!/bin/sh\n{text}\n")
        (directory / name).chmod(0o755)
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as typed:
        keys.write(f"{answer}\n".encode())
        argv = [shutil.which("bash"), SCRIPT, "sh", "ssh-keygen"]
        stdin = subprocess.DEVNULL if answer is None else typed
        return subprocess.run(
            argv, cwd=directory, env={"PATH": str(directory)}, stdin=stdin, capture_output=True, text=True
        )


@pytest.mark.parametrize(("uid", "answer"), [(0, None), (1000, "y")])
def test_missing_programs_are_installed_once_as_root_or_after_asking(tmp_path, uid, answer):
    assert install(tmp_path, uid, answer).returncode == 0
    assert (tmp_path / "called").read_text().endswith("recommends openssh-client\n")
    assert install(tmp_path, uid, answer).stdout == ""


@pytest.mark.parametrize("answer", [None, "", "n"])
def test_without_consent_the_command_is_only_printed(tmp_path, answer):
    done = install(tmp_path, 1000, answer)
    assert done.returncode == 1
    assert "openssh-client" in done.stderr
    assert not (tmp_path / "called").exists()


def install_gitea(directory):
    environment = {"PATH": str(directory), "TOOLS": str(directory)}
    argv = [shutil.which("bash"), SCRIPT, "gitea"]
    return subprocess.run(argv, cwd=directory, env=environment, capture_output=True, text=True)


@pytest.fixture
def mamba(tmp_path):
    for name in ("cp", "flock", "ln", "mkdir", "rm", "touch"):
        (tmp_path / name).symlink_to(shutil.which(name))
    script = 'echo "$@" >> called; mkdir "$5" "$5/bin" && cp mamba "$5/bin/gitea" && [ ! -e interrupt ]'
    (tmp_path / "mamba").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "mamba").chmod(0o755)


def test_an_interrupted_installation_is_repeated(tmp_path, mamba):
    (tmp_path / "interrupt").touch()
    assert install_gitea(tmp_path).returncode == 1
    (tmp_path / "interrupt").unlink()
    assert install_gitea(tmp_path).returncode == 0
    assert len((tmp_path / "called").read_text().splitlines()) == 2


def test_the_version_that_another_clone_has_installed_is_replaced(tmp_path, mamba):
    (tmp_path / "gitea").symlink_to(shutil.which("true"))
    assert install_gitea(tmp_path).returncode == 0
    assert (tmp_path / "gitea").resolve().is_relative_to(tmp_path)


def test_programs_that_debian_lacks_come_from_conda_forge_once(tmp_path, mamba):
    assert install_gitea(tmp_path).returncode == install_gitea(tmp_path).returncode == 0
    [call] = (tmp_path / "called").read_text().splitlines()
    assert "--override-channels --channel conda-forge" in call
    assert "gitea=" in call


def test_without_conda_the_remedy_is_printed(tmp_path):
    done = install_gitea(tmp_path)
    assert done.returncode == 1
    assert "Missing: gitea. Install micromamba" in done.stderr
