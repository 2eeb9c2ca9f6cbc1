"""On a machine without a sandbox, commands reach the container without the word `container`."""

import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.actions.by_hand.take_over import _install_conversation
from codeconvoy.orchestrator.fleet.settings import Settings, find_outer_root
from codeconvoy.orchestrator.hosting.container import user_files
from codeconvoy.orchestrator.hosting.container.choice import (
    ContainerChoice,
    find_choice_file,
    name_container,
    save_choice,
)
from codeconvoy.orchestrator.hosting.container.plain_commands import reaches_container
from codeconvoy.orchestrator.ui.cli.forwarding import is_for_clone
from codeconvoy.schemas.proposals import AgentSession
from codeconvoy.workers.machine import operating_system


@pytest.fixture
def clone(tmp_path, monkeypatch):
    subprocess.run(["git", "init", "-q", tmp_path / "my shop"], check=True)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("CONVOY_DATA", raising=False)
    monkeypatch.chdir(tmp_path / "my shop")
    subprocess.run("git -c user.name=a -c user.email=a@b commit -qm a --allow-empty", shell=True, check=True)
    return tmp_path / "my shop"


def add_worktree(folder):
    path = folder / ".convoy/worktrees/main"
    subprocess.run(["git", "worktree", "add", "-q", "--detach", path], check=True)
    return path


@pytest.mark.parametrize(
    ("system", "has", "options", "is_forwarded"),
    [
        ("darwin", "", {}, True),
        ("darwin", "history", {}, True),
        ("darwin", "", {"kafka": "kafka.invalid:9092"}, False),
        ("darwin", "", {"unsandboxed": True}, False),
        ("win32", "", {}, False),
        ("linux", "", {}, True),
        ("linux", "bwrap", {}, False),
        ("linux", "history", {}, False),
        ("linux", "", {"data": "other"}, False),
    ],
)
def test_another_fleet_stays_in_reach(clone, monkeypatch, system, has, options, is_forwarded):
    monkeypatch.setattr(operating_system, "sys", SimpleNamespace(platform=system))
    monkeypatch.setenv("PATH", str(clone.parent))
    if has == "bwrap":
        (clone.parent / has).touch(mode=0o755)
    if has == "history":
        (clone / ".convoy/kafka").mkdir(parents=True)
    settings = Settings(**{"kafka": "", "redis": ""} | options)
    assert not reaches_container(settings)
    save_choice(find_choice_file(name_container(clone), clone), ContainerChoice())
    assert reaches_container(settings) is is_forwarded


def test_help_and_the_plugin_need_no_container():
    inside = ["init", "mcp", "tickets", "task show a", "shell ls -h", "down"]
    outside = [
        "",
        "--version",
        "stauts",
        "run -h",
        "help run",
        "mcp --install",
        "container run",
        "worker git",
    ]
    assert [line for line in inside + outside if is_for_clone(line.split())] == inside


def test_the_folder_around_another_fleet_is_not_taken_for_the_clone(clone):
    worktree = add_worktree(clone.parent)
    assert find_outer_root(worktree) == worktree


def test_managed_settings_are_mounted_from_a_folder_that_the_vm_shares(tmp_path, monkeypatch):
    (library := tmp_path / "Library").mkdir()
    preset = SimpleNamespace(managed="my-agent", managed_on_macos=str(library), personal=None)
    monkeypatch.setattr(user_files, "presets", lambda: {"my-agent": preset})
    copies = []
    for policy in ("old", "old", "new"):
        (library / "policy").write_text(policy)
        files = user_files.find_user_files(Settings(cache=tmp_path / "cache"), {}, {})
        copies.append(files.sources[Path("/etc/my-agent")])
    assert [(copy / "policy").read_text() for copy in copies] == ["old", "old", "new"]
    assert set((tmp_path / "cache").iterdir()) == set(copies[1:])


def test_the_command_of_an_opened_task_brings_the_conversation_to_the_users_home(clone, monkeypatch):
    monkeypatch.setenv("IN_CONVOY_CONTAINER", "1")
    content = b'{"uuid": "1", "type": "user", "message": {"role": "user", "content": "Sort it"}}'
    session = AgentSession(session_id="s", path=".claude/projects/a/s.jsonl", content=content)
    command, _ = _install_conversation(SimpleNamespace(session=session), clone, add_worktree(clone), "")
    assert not (clone.parent / ".claude").exists()
    environment = {"HOME": str(clone.parent / "my home"), "PATH": os.environ["PATH"]}
    resume = 'claude() { echo more >> "$(ls "$HOME"/.claude/projects/*/"$2".jsonl)"; }'
    subprocess.run(["sh", "-c", f"{resume}; {command} && {command}"], env=environment, check=True)
    [file] = clone.parent.glob("my home/.claude/projects/*/*")
    assert "Sort it" in file.read_text()
    assert file.read_text().endswith("more\nmore\n")
