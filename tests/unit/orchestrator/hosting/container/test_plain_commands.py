"""On a machine without a sandbox, commands reach the container without the word `container`."""

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.actions.by_hand.take_over import _install_conversation
from codeconvoy.orchestrator.fleet.settings import Settings, find_outer_root
from codeconvoy.orchestrator.hosting.container import user_files
from codeconvoy.orchestrator.hosting.container.choice import ContainerChoice, find_choice_file, name_container, save_choice
from codeconvoy.orchestrator.hosting.container.plain_commands import reaches_container
from codeconvoy.orchestrator.ui.cli.forwarding import is_for_clone
from codeconvoy.schemas.advice import PREFIX_VARIABLE
from codeconvoy.schemas.proposals import AgentSession
from codeconvoy.workers import operating_system
from tests.support.waits import WAIT_SECONDS
from tests.unit.orchestrator.hosting.container.test_container import calls, machine, run  # noqa: F401
from tests.unit.orchestrator.ui.cli.test_other_systems import PRETEND


@pytest.fixture
def clone(request, monkeypatch):
    home = request.getfixturevalue("machine")
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("CONVOY_DATA", raising=False)
    monkeypatch.chdir(home / "my shop")
    subprocess.run("git -c user.name=a -c user.email=a@b commit -qm a --allow-empty".split(), check=True)
    return home / "my shop"


def add_worktree(folder):
    path = folder / ".convoy/worktrees/main"
    subprocess.run(["git", "worktree", "add", "-q", "--detach", path], check=True)
    return path


@pytest.mark.extended
def test_after_the_command_that_the_refusal_names_a_mac_needs_no_prefix(clone):
    home = clone.parent

    def convoy(*arguments, cwd=clone):
        environment = {"PATH": f"{home}:{os.environ['PATH']}", "HOME": str(home), "COLUMNS": "300"}
        argv = [sys.executable, "-c", PRETEND, "darwin", *arguments]
        return subprocess.run(
            argv, cwd=cwd, env=environment, input="", capture_output=True, text=True, timeout=WAIT_SECONDS
        )

    refused = convoy("shell", "true")
    assert refused.returncode == 3, refused.stderr
    assert not (home / "calls").exists()
    assert convoy(*refused.stderr.split("`")[1].split()[1:]).returncode == 7
    worktree = add_worktree(clone)
    done = convoy("run", "Sort it", cwd=worktree)
    assert (done.returncode, done.stdout.split("|")[:2]) == (7, ["run", "Sort it"]), done.stderr
    assert any({f"--workdir={worktree}", name_container(clone)} <= set(call) for call in calls(home, "exec"))
    assert PREFIX_VARIABLE not in (home / "calls").read_text()

    (home / "bwrap").touch(mode=0o755)
    run(home, "jobs")
    assert PREFIX_VARIABLE in (home / "calls").read_text()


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
    outside = ["", "--version", "stauts", "run -h", "help run", "mcp --install", "container run", "worker git"]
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
    command = _install_conversation(SimpleNamespace(session=session), add_worktree(clone), "")
    assert not (clone.parent / ".claude").exists()
    environment = {"HOME": str(clone.parent / "my home"), "PATH": os.environ["PATH"]}
    resume = 'claude() { echo more >> "$(ls "$HOME"/.claude/projects/*/"$2".jsonl)"; }'
    subprocess.run(["sh", "-c", f"{resume}; {command} && {command}"], env=environment, check=True)
    [file] = clone.parent.glob("my home/.claude/projects/*/*")
    assert "Sort it" in file.read_text()
    assert file.read_text().endswith("more\nmore\n")
