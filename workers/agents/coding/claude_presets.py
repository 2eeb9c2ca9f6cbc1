"""Adapts Claude Code's preset to a cloud, whose model names and features it then uses, or a subscription."""

import json

import msgspec

from codeconvoy.workers.agents.coding.presets import Preset
from codeconvoy.workers.llm.clouds.cloud import Cloud, Platform


def for_cloud(preset: Preset, cloud: Cloud) -> Preset:
    """Return Claude Code's preset for a cloud. Its server is still the proxy, which has the credentials."""
    name = cloud.platform.upper()
    mode = {f"CLAUDE_CODE_USE_{name}": "1", f"CLAUDE_CODE_SKIP_{name}_AUTH": "1"}
    match cloud.platform:
        case Platform.BEDROCK:
            mode |= {"ANTHROPIC_BEDROCK_BASE_URL": "{url}", "AWS_REGION": cloud.region}
        case Platform.MANTLE:
            mode |= {"ANTHROPIC_BEDROCK_MANTLE_BASE_URL": "{url}", "AWS_REGION": cloud.region}
        case Platform.VERTEX:
            mode |= {"ANTHROPIC_VERTEX_BASE_URL": "{url}", "CLOUD_ML_REGION": cloud.region}
            mode |= {"ANTHROPIC_VERTEX_PROJECT_ID": cloud.project or "convoy"}
        case Platform.FOUNDRY:
            mode |= {"ANTHROPIC_FOUNDRY_BASE_URL": "{url}", "ANTHROPIC_FOUNDRY_RESOURCE": ""}
            mode |= {"ANTHROPIC_FOUNDRY_API_KEY": "{key}"}
    flag, text = preset.connect
    settings = json.loads(text)
    settings["env"] |= mode
    if cloud.overrides:
        settings["modelOverrides"] = cloud.overrides
    # The sandbox has no metadata service, and the clouds' libraries would wait for one.
    no_metadata = {"AWS_EC2_METADATA_DISABLED": "true", "METADATA_SERVER_DETECTION": "none"}
    return msgspec.structs.replace(
        preset,
        connect=(flag, json.dumps(settings)),
        environment={**preset.environment, **cloud.variables, **no_metadata, **mode},
    )


def for_subscription(preset: Preset, server: str, *, has_internet: bool) -> Preset:
    """Return Claude Code's preset for calls past the proxy.

    A repository's settings can't choose the server. No proxy refuses web searches, so the tool is denied.
    """
    settings = json.loads(preset.connect[1])
    settings["env"]["ANTHROPIC_BASE_URL"] = server
    if not has_internet:
        settings["permissions"] = {"deny": ["WebSearch"]}
    return _with_settings(preset, settings)


def for_login(preset: Preset) -> Preset:
    """Return Claude Code's preset for a copied login, which chooses the server itself."""
    return _with_settings(preset, {"sandbox": json.loads(preset.connect[1])["sandbox"]})


def _with_settings(preset: Preset, settings: object) -> Preset:
    flags = (preset.connect[0], json.dumps(settings))
    argv = tuple(word for part in preset.argv for word in (flags if part == "{connect}" else (part,)))
    return msgspec.structs.replace(preset, argv=argv)
