"""What the user's own agent would refuse, ours refuses too, or it does not start."""

import json
from pathlib import PurePosixPath

import pytest

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.setup_notes import setup_notes
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.coding.programs import claude_settings
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.presets.presets import presets
from tests.support.samples.git_repos import repository
from tests.support.worlds.preparing import plant

SETTINGS = ".claude/settings.json"
PLUGIN = ".claude/plugins/cache/market/safety/1.0/hooks/hooks.json"
PROFILE = '[permissions.work.filesystem.":workspace_roots"]\n"." = "write"\n"**/*.env" = "deny"'


def hook(event="PreToolUse", command="guard --token secret", **fields):
    return json.dumps({"hooks": {event: [{"hooks": [{"type": "command", "command": command, **fields}]}]}})


def sandbox(**settings):
    return {SETTINGS: json.dumps({"sandbox": settings})}


def deny(*rules, **settings):
    return {SETTINGS: json.dumps({"permissions": {"deny": rules}, **settings})}


def role_of(preset):
    return Role("r", RoleKind.EDIT, "", CODING_AGENT, options={"preset": preset})


def read(home, preset, own, committed=(), *, has_internet=False, **variables):
    clone = repository(
        home / "shop", {"a": b"", **{path: text.encode() for path, text in dict(committed).items()}}
    )
    plant(home, own)
    program = AgentProgram(presets()[preset], "", (), role_of(preset), has_internet=has_internet)
    return UserSetup({"HOME": str(home), **variables}, is_personal=True).read(program, str(clone), ["SHARED"])


def test_an_uncommitted_rule_of_codex_arrives_beside_the_committed_ones(tmp_path):
    rule = "prefix_rule(pattern=['rm'], decision='forbidden')\n"
    committed = {".codex/rules/edited.rules": "", ".codex/rules/same.rules": rule}
    copies = read(tmp_path, "codex", {"shop/.codex/rules/edited.rules": rule}, committed)
    assert [(str(place.parent), copy.content.decode()) for place, copy in copies.files.items()] == [
        ("~/.codex/rules", rule)
    ]


def test_a_rule_of_codex_that_asks_forbids_its_command(tmp_path):
    rules = ".codex/rules/default.rules"
    copies = read(tmp_path, "codex", {rules: 'prefix_rule(pattern=["rm"], decision="prompt")'})
    assert (
        copies.files[PurePosixPath("~", rules)].content
        == b"prefix_rule(pattern=['rm'], decision='forbidden')\n"
    )
    assert copies.omissions == []


@pytest.mark.parametrize(
    ("preset", "own", "committed", "named"),
    [
        ("claude-code", {SETTINGS: hook()}, {}, f"PreToolUse hook in ~/{SETTINGS}"),
        ("claude-code", {"shop/.claude/settings.local.json": hook("UserPromptSubmit")}, {}, "local.json"),
        ("claude-code", {}, {SETTINGS: hook(command="~/bin/guard")}, f"~/shop/{SETTINGS}"),
        (
            "claude-code",
            {SETTINGS: '{"enabledPlugins": {"safety@market": true}}', PLUGIN: hook()},
            {},
            "safety",
        ),
        ("claude-code", {SETTINGS: '{"sandbox": {"filesystem": {"denyRead": ["./keys"]}}}'}, {}, "reading"),
        ("claude-code", {}, {SETTINGS: hook(type="http")}, f"~/shop/{SETTINGS}"),
        ("codex", {".codex/hooks.json": hook()}, {}, "~/.codex/hooks.json"),
        ("codex", {}, {".codex/hooks.json": hook()}, "~/shop/.codex/hooks.json"),
        ("codex", {".codex/config.toml": PROFILE}, {}, "against reading in ~/.codex/config.toml"),
        ("claude-code", {f"shop/{SETTINGS}": hook()}, {SETTINGS: "{}"}, f"hook in ~/shop/{SETTINGS}"),
        ("claude-code", {SETTINGS: hook("PreSkillShellCommand")}, {}, "PreSkillShellCommand"),
        ("claude-code", sandbox(filesystem={"denyWrite": ["./schema"]}), {}, "writing"),
        ("claude-code", sandbox(filesystem={"denyWrite": ["~/shop/schema"]}), {}, "writing"),
        ("claude-code", {}, deny("Read(./keys/**)", sandbox={"enabled": True}), "reading"),
        ("claude-code", sandbox(enabled=True), deny("Read(*.csv)"), f"reading in ~/shop/{SETTINGS}"),
        ("claude-code", deny("Read(~/shop/a)"), sandbox(enabled=True), f"reading in ~/{SETTINGS}"),
        ("claude-code", sandbox(enabled=True), deny("Edit(/schema.sql)"), "writing"),
        ("claude-code", sandbox(filesystem={"ask": ["./keys"]}), {}, "reading"),
        ("claude-code", sandbox(filesystem={"ask": [{"path": "a", "access": "write"}]}), {}, "writing"),
        ("claude-code", sandbox(credentials={"files": [{"path": ".env", "mode": "deny"}]}), {}, "reading"),
        ("claude-code", sandbox(credentials={"envVars": [{"name": "SHARED"}]}), {}, "hide variables"),
        ("claude-code", {SETTINGS: '{"permissions": {"blockMore": true}}'}, {}, "permissions.blockMore"),
        ("claude-code", {SETTINGS: '{"env": {"CLAUDE_CODE_SUBPROCESS_ENV_SCRUB": 1}}'}, {}, "ENV_SCRUB"),
        ("codex", {".codex/config.toml": PROFILE.replace("deny", "read")}, {}, "writing"),
        ("codex", {".codex/rules/a.rules": "prefix_rule(pattern=RISKY)"}, {}, "a.rules .* literals"),
    ],
)
def test_no_agent_starts_without_a_guard_until_the_user_has_decided(tmp_path, preset, own, committed, named):
    with pytest.raises(BadInput, match=f"{named}.*CONVOY_SKIP_GUARDS=true") as refused:
        read(tmp_path / "first", preset, own, committed)
    assert "secret" not in str(refused.value)
    assert read(tmp_path / "second", preset, own, committed, CONVOY_SKIP_GUARDS="true")


@pytest.mark.parametrize(
    ("own", "committed"),
    [
        ({SETTINGS: hook("Notification")}, {}),
        ({SETTINGS: hook(**{"async": True})}, {}),
        ({SETTINGS: '{"enabledPlugins": {"safety@market": false}}', PLUGIN: hook()}, {}),
        ({}, {SETTINGS: hook(command='"$CLAUDE_PROJECT_DIR"/home/guard')}),
        ({}, {SETTINGS: "{"}),
        (sandbox(enabled=False), deny("Read(./keys)", "Edit(./keys)")),
        (sandbox(enabled=True), deny("Read(~/.ssh/**)", "Read(!a)", "Edit(//etc/**)", "Bash(rm *)")),
        ({}, {SETTINGS: '{"permissions": {"blockMore": true}}'}),
        (sandbox(filesystem={"denyWrite": ["~/bin", "//etc", "~/"]}), {}),
        (sandbox(credentials={"files": [{"path": "~/.aws"}], "envVars": [{"name": "OTHER"}]}), {}),
    ],
)
def test_a_hook_that_runs_or_that_guards_nothing_needs_no_decision(tmp_path, own, committed):
    assert read(tmp_path, "claude-code", own, committed)


@pytest.mark.parametrize(
    ("preset", "own"),
    [
        ("claude-code", sandbox(network={"deniedDomains": ["paste.example"]})),
        ("codex", {".codex/config.toml": 'permissions.work.network.domains."paste.example" = "deny"'}),
    ],
)
def test_rules_on_hosts_refuse_only_an_agent_with_the_web(tmp_path, preset, own):
    assert read(tmp_path / "offline", preset, own)
    with pytest.raises(BadInput, match="rules on hosts"):
        read(tmp_path / "online", preset, own, has_internet=True)


@pytest.mark.parametrize("step", [1, -1], ids=["managed sandbox", "managed rule"])
def test_managed_settings_and_the_users_make_one_sandbox(tmp_path, monkeypatch, step):
    managed, own = (sandbox(enabled=True), deny("Read(./keys)"))[::step]
    plant(tmp_path / "etc", {"managed-settings.json": managed[SETTINGS]})
    monkeypatch.setattr(claude_settings, "MANAGED", tmp_path / "etc")
    with pytest.raises(BadInput, match=r"against reading.*out of git"):
        read(tmp_path / "home", "claude-code", own)


def test_the_job_is_refused_before_it_is_submitted(tmp_path, monkeypatch):
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(tmp_path / ".claude"))
    plant(tmp_path, {SETTINGS: hook()})
    spec = JobSpec(repository=str(repository(tmp_path / "shop", {"a": b""})))
    with pytest.raises(BadInput, match="PreToolUse"):
        list(setup_notes(Settings(own_machine=True), spec, [role_of("claude-code")]))
