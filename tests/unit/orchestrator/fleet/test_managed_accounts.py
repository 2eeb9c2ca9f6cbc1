"""Roles on a machine whose administrator has set rules for Claude Code or Codex."""

import json
import tomllib

import pytest
import tomli_w

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import claude_settings, codex_accounts
from codeconvoy.workers.coding.programs.managed_settings import copy_managed
from codeconvoy.workers.roles.factory import coding_agent
from tests.support.models.accounts import reached

GATEWAY = "https://gateway.invalid"
PINNED = {"ANTHROPIC_BASE_URL": GATEWAY}
ELSEWHERE = 'options.base_url = "https://other.invalid"'
FOUNDRY = {
    "CLAUDE_CODE_USE_FOUNDRY": "1",
    "ANTHROPIC_FOUNDRY_RESOURCE": "r",
    "ANTHROPIC_FOUNDRY_API_KEY": "k",
}


@pytest.fixture
def etc(tmp_path, monkeypatch):
    folder = tmp_path / "etc"
    folder.mkdir()
    monkeypatch.setattr(claude_settings, "MANAGED", folder)
    monkeypatch.setattr(codex_accounts, "SYSTEM", folder)
    monkeypatch.setenv("ANTHROPIC_API_KEY", "k")
    monkeypatch.setenv("OPENAI_API_KEY", "k")
    return folder


def manage(etc, **settings):
    (etc / "managed-settings.json").write_text(json.dumps(settings))


def copy_for(configured):
    return copy_managed(coding_agent(*configured)[0])


@pytest.mark.parametrize(
    ("provider", "variables"),
    [
        ("anthropic", {}),
        ("customEndpoint", PINNED),
        ("foundry", FOUNDRY),
        ("bedrock", {"CLAUDE_CODE_USE_BEDROCK": "1"}),
        ("mantle", {"CLAUDE_CODE_USE_MANTLE": "1"}),
        ("vertex", {"CLAUDE_CODE_USE_VERTEX": "1"}),
    ],
)
def test_the_worker_applies_allowed_providers_in_place_of_claude_code(configure, etc, provider, variables):
    manage(etc, allowedProviders=[provider], env=variables)
    assert copy_for(configure("claude-code")).files["managed-settings.json"][0] == b'{"env": {}}'
    with pytest.raises(BadInput, match=r"allowedProviders.*other\.invalid"):
        reached(configure("claude-code", ELSEWHERE))
    manage(etc, allowedProviders=["gateway"], env=variables)
    with pytest.raises(BadInput, match="allowedProviders"):
        reached(configure("claude-code"))


def test_a_cloud_gets_no_key_that_a_forced_login_would_refuse(configure):
    program, _ = coding_agent(*configure("claude-code", **FOUNDRY))
    assert "ANTHROPIC_API_KEY" not in program.preset.environment


def install_helper(etc, script):
    helper = etc.parent / "helper"
    helper.write_text(f"#!/bin/sh\n{script}")
    helper.chmod(0o755)
    manage(etc, policyHelper={"path": str(helper)})


def test_a_policy_helper_chooses_the_server_and_its_secrets_stay_outside(configure, etc):
    settings = {"env": PINNED | {"ANTHROPIC_API_KEY": "planted"}, "permissions": {"deny": ["WebFetch"]}}
    install_helper(etc, f"echo '{json.dumps({'managedSettings': settings})}'")
    assert reached(configure("claude-code")) == (f"{GATEWAY}/v1", {"x-api-key": "planted"})
    files = str(copy_for(configure("claude-code")).files)
    assert "WebFetch" in files
    assert "planted" not in files


@pytest.mark.parametrize(("script", "cause"), [("echo no VPN >&2; exit 1", "no VPN"), ("echo []", "object")])
@pytest.mark.parametrize("table", ["", ELSEWHERE])
def test_no_agent_starts_if_the_policy_helper_fails(configure, etc, script, cause, table):
    install_helper(etc, script)
    with pytest.raises(BadInput, match=f"policyHelper.*{cause}"):
        reached(configure("claude-code", table))


@pytest.mark.parametrize(("allowed", "effect"), [([], "not edit any file"), (["Edit"], "run only what")])
def test_rules_that_override_the_permission_flags_are_named(configure, etc, allowed, effect):
    permissions = {"disableBypassPermissionsMode": "disable", "allow": allowed}
    manage(etc, permissions=permissions, allowManagedPermissionRulesOnly=True)
    [warning] = copy_for(configure("claude-code")).warnings
    assert effect in warning


def test_codex_keeps_its_rules_and_the_worker_calls_the_required_provider(configure, etc):
    rules = 'rules.prefix_rules = [{ pattern = [{ token = "rm" }], decision = "forbidden" }]'
    (etc / "requirements.toml").write_text(
        f'{rules}\nallowed_sandbox_modes = ["read-only"]\nmodel_provider = "corp"\n'
        f'model_providers.corp = {{ base_url = "{GATEWAY}", experimental_bearer_token = "t" }}'
    )
    assert reached(configure("codex")) == (GATEWAY, {"authorization": "Bearer t"})
    copy = copy_for(configure("codex"))
    assert tomllib.loads(copy.files["requirements.toml"][0].decode()) == tomllib.loads(rules)
    assert copy.warnings == [
        "these managed settings of Codex don't apply in the sandbox: allowed_sandbox_modes"
    ]
    with pytest.raises(BadInput, match="model_provider"):
        reached(configure("codex", ELSEWHERE))


@pytest.mark.parametrize(
    ("rule", "allowing", "forbidding"),
    [("allowed_model_providers", "openai", "corp"), ("allowed_login_methods", "api", "chatgpt")],
)
def test_the_rules_of_codex_can_forbid_a_key_of_openai(configure, etc, rule, allowing, forbidding):
    (etc / "requirements.toml").write_text(f'{rule} = ["{allowing}"]')
    assert reached(configure("codex"))[0] == "https://api.openai.com/v1"
    (etc / "requirements.toml").write_text(f'{rule} = ["{forbidding}"]')
    with pytest.raises(BadInput, match=rule):
        reached(configure("codex"))


@pytest.mark.parametrize(
    ("role", "file", "text"),
    [
        ("codex", "requirements.toml", 'permissions.filesystem.deny_read = ["PATH"]'),
        ("codex", "managed_config.toml", 'permissions.work.filesystem = { "PATH" = "deny" }'),
        ("claude-code", "managed-settings.json", '{"sandbox": {"filesystem": {"denyRead": ["PATH"]}}}'),
        (
            "claude-code",
            "managed-settings.json",
            '{"sandbox": {"enabled": true}, "permissions": {"deny": ["Read(RULE)"]}}',
        ),
    ],
)
def test_a_rule_against_reading_refuses_the_role_unless_no_sandbox_shows_its_path(
    configure, etc, role, file, text
):
    (etc / file).write_text(text.replace("PATH", "/**/*.env").replace("RULE", "//**/*.env"))
    with pytest.raises(BadInput, match=r"forbids reading '/\*\*/\*.env'"):
        copy_for(configure(role))
    (etc / file).write_text(text.replace("PATH", "~/.ssh").replace("RULE", "~/.ssh"))
    copy_for(configure(role))


def test_a_managed_guard_that_fails_blocks_its_tool(configure, etc):
    hooks = [{"hooks": [{"type": "command", "command": "/opt/guard"}]}]
    manage(etc, hooks={"PreToolUse": hooks, "Stop": hooks})
    copied = json.loads(copy_for(configure("claude-code")).files["managed-settings.json"][0])["hooks"]
    assert copied["PreToolUse"][0]["hooks"][0]["onFailure"] == "block"
    assert copied["Stop"] == hooks


@pytest.mark.parametrize("file", ["requirements.toml", "config.toml", "managed_config.toml", "hooks.json"])
def test_a_managed_guard_of_codex_is_copied_and_blocks_if_it_fails(configure, etc, file):
    hook = {"type": "command", "command": "/opt/guard"}
    write, read = (json.dumps, json.loads) if file.endswith(".json") else (tomli_w.dumps, tomllib.loads)
    (etc / file).write_text(write({"hooks": {"PreToolUse": [{"hooks": [hook]}]}}))
    copy = copy_for(configure("codex"))
    copied = read(copy.files[file][0].decode())
    assert copied == {"hooks": {"PreToolUse": [{"hooks": [hook | {"onFailure": "block"}]}]}}
    assert copy.left_out == []
