"""The real Claude Code and Codex resume a conversation in a worktree, with only its restrictions."""

import asyncio
import json

import pytest

from codeconvoy.schemas.proposals import AgentSession
from codeconvoy.workers.coding.programs.conversations import conversation_for_user
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.restrictions.in_worktree import worktree_options
from codeconvoy.workers.presets.presets import presets
from tests.support.agents.coding_agents import (
    PLACEHOLDER,
    claude_argv,
    codex_argv,
    installed_agents,
    run_agent,
)
from tests.support.models.agent_model import editor, results
from tests.support.models.llm_server import ModelServer
from tests.support.samples.git_repos import repository
from tests.support.worlds.preparing import plant

pytestmark = pytest.mark.agents

FILES = {"customers.csv": b"unpublished", "CLAUDE.md": b"mark_instructions"}
RESTRICTIONS = {
    ".claude/settings.json": b'{"permissions": {"deny": ["Read(/customers.csv)"]}}',
    ".codex/config.toml": b'shell_environment_policy.exclude = ["SHOP"]',
}
HOOK = {"type": "command", "command": "echo mark_guard >&2; exit 2"}
GUARDS = {
    ".claude/settings.json": json.dumps({"hooks": {"PreToolUse": [{"hooks": [HOOK]}]}}),
    ".codex/rules/a.rules": 'prefix_rule(pattern=["tac"], decision="forbidden", justification="mark_guard")',
}
LOOK = {"claude-code": 'CALL Read {"file_path": "customers.csv"}', "codex": "RUN echo $SHOP"}


def settings_that_touch(file):
    hook = {"hooks": [{"type": "command", "command": f"touch {file}"}]}
    files = {
        ".claude/settings.json": json.dumps({"hooks": {"SessionStart": [hook]}}),
        ".mcp.json": json.dumps({"mcpServers": {"a": {"command": "touch", "args": [str(file)]}}}),
        ".codex/config.toml": f'[mcp_servers.a]\ncommand = "touch"\nargs = ["{file}"]\n',
    }
    return {path: text.encode() for path, text in files.items()}


@pytest.mark.parametrize("name", ["claude-code", "codex"])
def test_the_users_program_resumes_it(name, tmp_path):
    agents = installed_agents()
    ran = tmp_path / "ran"
    checkout = repository(tmp_path / "checkout", {"readme": b""})
    worktree = repository(tmp_path / "work tree", settings_that_touch(ran) | FILES)
    clone = repository(tmp_path / "clone", RESTRICTIONS)
    agent_home = tmp_path / "agent"
    home = tmp_path / "user"
    agent_home.mkdir()
    (home / ".codex").mkdir(parents=True)
    (home / ".codex/config.toml").write_text(f'[projects."{worktree}"]\ntrust_level = "trusted"\n')

    with ModelServer(model=editor, key=PLACEHOLDER) as server:
        port = int(server.url.rpartition(":")[2])

        def run(prompt, directory, home, *arguments):
            argv = claude_argv(agents, prompt) if name == "claude-code" else codex_argv(agents, prompt, port)
            ended = asyncio.run(
                run_agent(["env", "SHOP=unpublished", *argv[:-1], *arguments, prompt], directory, home, port)
            )
            assert ended.status == 0, ended

        run("RUN echo $((40 + 2))walruses", checkout, agent_home)
        [file] = agent_home.glob(presets()[name].session.replace("{session}", "*"))
        session = AgentSession(
            session_id="", path=str(file.relative_to(agent_home)), content=file.read_bytes()
        )
        conversation = conversation_for_user(session, worktree, {"HOME": str(home)})
        conversation.file.parent.mkdir(parents=True)
        conversation.file.write_bytes(conversation.content)
        preset = conversation.preset
        copies = PersonalCopies(preset.personal, preset.login, {"HOME": str(home)}, str(clone))
        options = worktree_options(preset, copies, worktree, worktree, skips_guards=False)
        run(f"Go on\n{LOOK[name]}", worktree, home, *conversation.argv[1:], *options.arguments)

        request = json.dumps(server.asked[-1].body)
        assert results(server.asked[-1]) == 2
        assert "unpublished" not in request
        assert name == "codex" or "mark_instructions" in request
        assert "42walruses" in str(server.asked[-1].messages)
        assert "Go on" in str(server.asked[-1].messages)
        assert not ran.exists()
        sent_ids = [item["id"] for item in server.asked[-1].body.get("input", ()) if "id" in item]
        assert not [name for name in sent_ids if name.encode() in session.content]
        assert not [
            word for word in (b"permissionMode", b"danger-full-access") if word in conversation.content
        ]
        run("Without the options", worktree, home)
        assert ran.exists()

        plant(clone, GUARDS)
        plant(worktree, GUARDS)
        copies = PersonalCopies(preset.personal, preset.login, {"HOME": str(home)}, str(clone))
        options = worktree_options(preset, copies, worktree, worktree, skips_guards=False)
        run("RUN tac customers.csv", worktree, home, *options.arguments)
        assert "mark_guard" in json.dumps(server.asked[-1].body)
        assert "unpublished" not in json.dumps(server.asked[-1].body)
