"""The settings that restrict an agent keep their meaning in a sandbox, and in a worktree of `convoy open`."""

import json
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import codex_accounts
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.restrictions.in_sandbox import read_restrictions, restrict
from codeconvoy.workers.coding.programs.restrictions.in_worktree import worktree_options
from codeconvoy.workers.coding.programs.restrictions.moved_paths import MovedPaths
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.presets.presets import PresetValues, preset_of, presets, start_of
from tests.support.samples.git_repos import repository
from tests.support.worlds.preparing import plant

CLAUDE = ".claude/settings.json"
CODEX = ".codex/config.toml"
POLICY = "shell_environment_policy"
HOOK = {"type": "command", "command": "guard"}
WORKTREE = Path("/worktree")


def rules(*denied, **others):
    return json.dumps({"permissions": {"deny": denied, **others}})


def hooks(*listed):
    return {"hooks": {"PreToolUse": [{"matcher": "Read", "hooks": list(listed)}]}}


def copies_of(home, preset, own, committed):
    clone = repository(home / "shop", {"a": b"", **{path: text.encode() for path, text in committed.items()}})
    plant(home, own)
    return PersonalCopies(preset.personal, preset.login, {"HOME": str(home)}, str(clone))


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Return the settings on the command line of an agent. Without `own` files, the fleet is shared."""
    monkeypatch.setattr(codex_accounts, "SYSTEM", tmp_path / "etc")

    def add_to_library(name, content):
        (tmp_path / name).write_bytes(content)
        return str(tmp_path / name)

    def start(name, own=None, committed={}, *, directory="", argv=(), effort="", skips_guards=False):  # noqa: B006
        preset = preset_of(name, argv, "options")
        copies = None if own is None else copies_of(tmp_path, preset, own, committed)
        project = ProjectFiles(committed, lambda path: committed[path].encode())
        sandbox = SimpleNamespace(
            checkout_inside="/checkout", home_inside="/h", add_to_library=add_to_library
        )
        found = read_restrictions(preset, copies, project, sandbox, directory, skips_guards=skips_guards)
        values = PresetValues(url="http://proxy", key="k", model="m", effort=effort)
        words = restrict(preset, start_of(preset, values), found, sandbox).argv
        if name == "codex":
            return tomllib.loads("\n".join(words[words.index("exec") + 2 : words.index("--json") : 2]))
        settings = words[words.index("--settings") + 1]
        return json.loads(settings if settings.startswith("{") else Path(settings).read_text())

    return start


@pytest.mark.parametrize(
    ("path", "in_copy"),
    [
        ("~/projects/**/*.csv", {"**/*.csv"}),
        ("~/projects/shop/keys/**", {"keys/**"}),
        ("//home/ann/*/SHOP/a.txt", {"a.txt"}),
        ("//**/shop/keys", {"keys", "**/shop/keys"}),
        ("~/projects/", {"**"}),
        ("~/*.csv", set()),
        ("~/projects/shopping/**", set()),
    ],
)
def test_a_rule_matches_the_same_files_in_a_copy_of_the_clone(path, in_copy):
    moved = set(MovedPaths("/home/ann", "/home/ann/projects/shop", "/checkout").rules(f"Read({path})", ""))
    on_host = {f"Read({path})", f"Read({path.replace('~', '//home/ann')})"}
    assert moved == on_host | {f"Read(//checkout/{glob})" for glob in in_copy}


def test_a_rule_may_name_the_clone_through_a_symlink_or_in_a_command(tmp_path):
    (tmp_path / "link").symlink_to("disk")
    move = MovedPaths(str(tmp_path), f"{tmp_path}/disk/shop", "/checkout")
    assert "Edit(//checkout/*.csv)" in move.rules("Edit(~/link/*/*.csv)", "")
    assert "Bash(/checkout/deploy *)" in move.rules(f"Bash({move.clone}/deploy *)", "")


def test_uncommitted_rules_are_added_and_no_exception_of_a_project_follows_the_users(start):
    own = {CLAUDE: rules("Read(*.env)", ask=["Read(/x)"]), f"shop/web/{CLAUDE}": rules("Read(/new)")}
    settings = start("claude-code", own, {f"web/{CLAUDE}": rules("Read(!a.env)")}, directory="web")
    assert settings["permissions"] == {
        "deny": ["Read(~/.claude/x)", "Read(//checkout/web/new)", "Read(!a.env)", "Read(*.env)"]
    }
    assert settings["env"]["ANTHROPIC_BASE_URL"] == "http://proxy"


def test_only_restrictions_arrive_and_the_tasks_own_files_stay_readable(start):
    blocked = {"blockReadsOutsideWorkingDirectories": True}
    own = json.dumps(
        {"permissions": blocked | {"allow": ["Bash(secret)"]}, "agent": "a", "env": {"A": "secret"}}
    )
    settings = start("claude-code", {CLAUDE: own}, {CLAUDE: '{"agent": "b"}'})
    assert settings["permissions"] == blocked | {"additionalDirectories": ["/h"]}
    assert settings["agent"] == "b"
    assert "secret" not in str(settings)


@pytest.mark.parametrize("settings", [{"disableWorkflows": "yes"}, hooks(HOOK | {"timeout": 0})])
def test_a_value_that_would_void_all_other_settings_is_refused(start, settings):
    with pytest.raises(BadInput, match=CLAUDE):
        start("claude-code", committed={CLAUDE: json.dumps(settings)})


def test_a_committed_guard_blocks_if_it_fails_unless_somebody_has_decided_otherwise(start):
    guard = HOOK | {"if": "Read(*.csv)"}
    committed = {CLAUDE: json.dumps(hooks(guard, HOOK | {"onFailure": "continue"}, {"type": "prompt"}))}
    assert (
        start("claude-code", committed=committed)["hooks"] == hooks(guard | {"onFailure": "block"})["hooks"]
    )
    assert "hooks" not in start("claude-code", committed=committed, skips_guards=True)


def test_the_effort_takes_precedence_over_a_projects_variable(start):
    assert start("claude-code", effort="low")["env"]["CLAUDE_CODE_EFFORT_LEVEL"] == "low"


def test_settings_in_a_roles_arguments_are_refused_since_ours_would_replace_them(start):
    with pytest.raises(BadInput, match="only one --settings"):
        start("claude-code", argv=["claude", "--settings", "mine.json"])


@pytest.mark.parametrize(
    ("users", "projects", "policy"),
    [
        ("", "", {"exclude": ["RUST_LOG"]}),
        ('exclude = ["A"]\nset = { B = "secret" }', "", {"exclude": ["A", "RUST_LOG"]}),
        ('filters.A = "exclude"', 'exclude = ["B"]', {"exclude": ["B", "RUST_LOG"]}),
        (
            'exclude = ["A"]\ninherit = "core"',
            'filters.B = "exclude"',
            {"inherit": "core", "filters": {"B": "exclude", "RUST_LOG": "exclude"}},
        ),
    ],
)
def test_codex_hides_our_variable_beside_the_users(start, users, projects, policy):
    committed = {CODEX: f"[{POLICY}]\n{projects}"}
    assert start("codex", {CODEX: f"[{POLICY}]\n{users}"}, committed) == {POLICY: policy}


def test_a_malformed_list_of_hidden_variables_is_refused(start):
    with pytest.raises(BadInput, match="exclude"):
        start("codex", committed={CODEX: f'{POLICY}.exclude = "TOKEN"'})


def test_codex_keeps_the_policy_of_a_role_and_of_an_administrator(start, tmp_path):
    plant(tmp_path, {"etc/config.toml": f'{POLICY}.inherit = "core"'})
    settings = start("codex", argv=["codex", "-c", f'{POLICY}.exclude=["A"]', "-c", "model=plain"])
    assert settings == {POLICY: {"inherit": "core", "exclude": ["A", "RUST_LOG"]}}


def test_what_the_user_has_switched_off_in_codex_stays_off(start, tmp_path):
    own = f"""
        web_search = "cached"
        features = {{ apps = false, hooks = false, memories = true }}
        agents = {{ enabled = false, max_depth = 1 }}
        skills.config = [{{ path = "{tmp_path}/.codex/skills/a", enabled = false }}]
        mcp_servers.own = {{ command = "secret", enabled = false }}
        mcp_servers.shop = {{ command = "secret", enabled = false, disabled_tools = ["drop"] }}
    """
    assert start("codex", {CODEX: own}, {CODEX: 'mcp_servers.shop.command = "shop"'}) == {
        "web_search": "cached",
        "features": {"apps": False},
        "agents": {"enabled": False, "max_depth": 1},
        "skills": {"config": [{"path": "~/.codex/skills/a", "enabled": False}]},
        "mcp_servers": {"shop": {"enabled": False, "disabled_tools": ["drop"]}},
        POLICY: {"exclude": ["RUST_LOG"]},
    }


def opened(home, name, own, committed, *, skips_guards=False):
    copies = copies_of(home, presets()[name], own, committed)
    return worktree_options(presets()[name], copies, WORKTREE, WORKTREE, skips_guards=skips_guards)


def test_in_a_worktree_the_user_is_still_asked_and_the_projects_rules_apply(tmp_path):
    own = {CLAUDE: json.dumps({"permissions": {"ask": ["Read(~/shop/*.csv)"]}} | hooks(HOOK))}
    options = opened(tmp_path, "claude-code", own, {CLAUDE: rules("Read(/keys)")})
    permissions = json.loads(options.arguments[-1])["permissions"]
    assert permissions["deny"] == ["Read(//worktree/keys)"]
    assert "Read(//worktree/*.csv)" in permissions["ask"]
    assert not options.guards_in


@pytest.mark.parametrize("skips_guards", [False, True])
@pytest.mark.parametrize(
    ("name", "path", "text"),
    [
        ("claude-code", CLAUDE, json.dumps(hooks(HOOK))),
        ("claude-code", CLAUDE, '{"sandbox": {"enabled": true}}'),
        ("codex", CODEX, 'sandbox_mode = "read-only"'),
        ("codex", ".codex/rules/a.rules", 'prefix_rule(pattern=["rm"], decision="forbidden")'),
    ],
)
def test_a_worktrees_settings_are_loaded_only_for_a_guard(tmp_path, name, path, text, skips_guards):
    options = opened(tmp_path, name, {}, {path: text}, skips_guards=skips_guards)
    assert options.guards_in == ("" if skips_guards else f"~/shop/{path}")
    assert (
        any(word == "--setting-sources" or "untrusted" in word for word in options.arguments) == skips_guards
    )


@pytest.mark.parametrize(
    ("name", "committed"),
    [
        ("claude-code", {CLAUDE: '{"sandbox": {"enabled": true}, "permissions": {"deny": ["Read(keys)"]}}'}),
        ("claude-code", {CLAUDE: '{"sandbox": {"filesystem": {"denyWrite": ["./schema.sql"]}}}'}),
        ("codex", {CODEX: 'permissions.work.filesystem.":workspace_roots".keys = "deny"'}),
    ],
)
def test_a_shared_fleet_starts_no_agent_without_a_committed_rule_on_a_path(start, name, committed):
    with pytest.raises(BadInput, match=f"the rules against .* in {next(iter(committed))}"):
        start(name, committed=committed)
    assert start(name, committed=committed, skips_guards=True)
