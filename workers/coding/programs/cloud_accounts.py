"""Finds the cloud account that Claude Code's variables and settings choose."""

import configparser
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import msgspec

from codeconvoy.workers.coding.programs.agent_settings import UnsupportedSetting, is_on
from codeconvoy.workers.coding.programs.claude_settings import PLATFORMS, SWITCHES, ClaudeSettings
from codeconvoy.workers.llm.clouds.cloud import TITLES, Cloud, Platform, model_key
from codeconvoy.workers.llm.clouds.credentials import TokenSource
from codeconvoy.workers.llm.providers.servers import Account
from codeconvoy.workers.llm.providers.tls import tls_of

URL_VARIABLES = {
    Platform.BEDROCK: ("ANTHROPIC_BEDROCK_BASE_URL", "AWS_ENDPOINT_URL_BEDROCK_RUNTIME"),
    Platform.MANTLE: ("ANTHROPIC_BEDROCK_MANTLE_BASE_URL",),
    Platform.VERTEX: ("ANTHROPIC_VERTEX_BASE_URL",),
    Platform.FOUNDRY: ("ANTHROPIC_FOUNDRY_BASE_URL",),
}
_MODEL_VARIABLES = re.compile(
    r"ANTHROPIC_(DEFAULT_(\w+_)?|SMALL_FAST_)?MODEL(_SUPPORTED_CAPABILITIES)?|ANTHROPIC_BEDROCK_REGION_PREFIX"
    r"|CLAUDE_CODE_SUBAGENT_MODEL|DISABLE_PROMPT_CACHING|CLAUDE_CODE_DISABLE_EXPERIMENTAL_BETAS"
)
_NAME = re.compile(r"[a-z0-9][a-z0-9-]*", re.IGNORECASE)
"""A region or a resource. It becomes part of a host's name."""
_VERTEX_REGION = "VERTEX_REGION_"
_AWS_PLACE = r"AWS_(DEFAULT_REGION|REGION|PROFILE|ENDPOINT_URL|USE_FIPS_ENDPOINT)|ANTHROPIC_\w+_AWS_REGION"
_PLACE_VARIABLES = {
    Platform.BEDROCK: _AWS_PLACE,
    Platform.MANTLE: _AWS_PLACE,
    Platform.VERTEX: rf"CLOUD_ML_REGION|ANTHROPIC_VERTEX_PROJECT_ID|{_VERTEX_REGION}\w+",
    Platform.FOUNDRY: "ANTHROPIC_FOUNDRY_RESOURCE",
}


def chooses_server(platform: Platform, variable: str) -> bool:
    """Return whether a variable decides which server or which account of a cloud gets the requests."""
    return variable in URL_VARIABLES[platform] or bool(re.fullmatch(_PLACE_VARIABLES[platform], variable))


def cloud_account(settings: ClaudeSettings, environment: Mapping[str, str]) -> Account | None:
    """Return the cloud account that a variable such as CLAUDE_CODE_USE_BEDROCK selects; None if none does.

    Raises:
        UnsupportedSetting: the worker would not reach the server that Claude Code reaches.
    """
    variables = {name: value for name, value in {**environment, **settings.variables}.items() if value}
    switches = [name for name in SWITCHES if is_on(variables.get(name, ""))]
    if not switches:
        return None
    if len(switches) > 1:
        raise UnsupportedSetting(" together with ".join(switches), "Set only one of them")
    if (platform := PLATFORMS.get(switches[0])) is None:
        raise UnsupportedSetting(switches[0])
    cloud = _cloud(platform, settings, variables)
    headers = variables.get("ANTHROPIC_CUSTOM_HEADERS", "")
    if platform.is_aws and (tier := variables.get("ANTHROPIC_BEDROCK_SERVICE_TIER")):
        headers += f"\nX-Amzn-Bedrock-Service-Tier: {tier}"
    account = Account(
        f"${switches[0]}",
        url=_url(cloud, variables),
        headers=headers,
        tls=tls_of(variables, is_anthropic=True),
        cloud=msgspec.structs.replace(
            cloud, is_priority=bool(re.search(r"service-tier *:\s*priority", headers, re.IGNORECASE))
        ),
    )
    return _with_credentials(account, platform, settings, variables)


def _cloud(platform: Platform, settings: ClaudeSettings, variables: Mapping[str, str]) -> Cloud:
    region = ""
    project = ""
    regions = dict[str, str]()
    if platform.is_aws:
        region = _name(variables, "AWS_REGION", "AWS_DEFAULT_REGION")
        region = region or _name(_read_profile(variables), "region") or "us-east-1"  # Claude Code's default
        small = variables.get("ANTHROPIC_DEFAULT_HAIKU_MODEL") or variables.get("ANTHROPIC_SMALL_FAST_MODEL")
        if other := _name(variables, "ANTHROPIC_SMALL_FAST_MODEL_AWS_REGION"):
            if small:
                regions[small] = other
            elif platform is Platform.MANTLE:  # Bedrock ignores the region then
                remedy = "Name the model for that region in ANTHROPIC_DEFAULT_HAIKU_MODEL"
                raise UnsupportedSetting("ANTHROPIC_SMALL_FAST_MODEL_AWS_REGION alone", remedy)
    elif platform is Platform.VERTEX:
        region = _name(variables, "CLOUD_ML_REGION") or "us-east5"
        project = _first(variables, "ANTHROPIC_VERTEX_PROJECT_ID", "GCLOUD_PROJECT", "GOOGLE_CLOUD_PROJECT")
        regions = {
            model_key(name.removeprefix(_VERTEX_REGION)): _name(variables, name)
            for name in variables
            if name.startswith(_VERTEX_REGION)
        }
    return Cloud(
        platform=platform,
        region=region,
        project=project,
        regions=regions,
        variables={name: value for name, value in variables.items() if _MODEL_VARIABLES.fullmatch(name)},
        overrides=settings.model_overrides,
    )


def _url(cloud: Cloud, variables: Mapping[str, str]) -> str:
    names = URL_VARIABLES[cloud.platform]
    if url := _first(variables, *names):
        return url.rstrip("/")
    if cloud.platform is Platform.FOUNDRY:
        if resource := _name(variables, "ANTHROPIC_FOUNDRY_RESOURCE"):
            return f"https://{resource}.services.ai.azure.com/anthropic"
        remedy = f"Set ANTHROPIC_FOUNDRY_RESOURCE or {names[0]}"
        raise UnsupportedSetting("CLAUDE_CODE_USE_FOUNDRY without a resource", remedy)
    if cloud.platform.is_aws and (setting := _aws_endpoint_setting(variables)):
        raise UnsupportedSetting(setting, f"Name the endpoint in {names[0]}")
    return cloud.address(cloud.region)


def _aws_endpoint_setting(variables: Mapping[str, str]) -> str:
    """Return a setting that moves AWS's libraries away from the public endpoint; empty if there is none."""
    profile = _read_profile(variables)
    settings = {
        "AWS_ENDPOINT_URL": "AWS_ENDPOINT_URL" in variables,
        "AWS_USE_FIPS_ENDPOINT": is_on(variables.get("AWS_USE_FIPS_ENDPOINT", "")),
        "endpoint_url in the AWS profile": "endpoint_url" in profile,
        "use_fips_endpoint in the AWS profile": is_on(profile.get("use_fips_endpoint", "")),
        "bedrock_runtime in the services of the AWS profile": "bedrock_runtime" in profile,
    }
    return next((name for name, is_set in settings.items() if is_set), "")


def _with_credentials(
    account: Account, platform: Platform, settings: ClaudeSettings, variables: Mapping[str, str]
) -> Account:
    """Add the credentials. A key for Anthropic's own API never goes to a cloud."""
    if platform.is_aws and (token := variables.get("AWS_BEARER_TOKEN_BEDROCK")):
        return replace(account, token=token)
    if platform is Platform.FOUNDRY:
        if token := variables.get("ANTHROPIC_FOUNDRY_AUTH_TOKEN"):
            return replace(account, token=token)
        if key := variables.get("ANTHROPIC_FOUNDRY_API_KEY"):
            return replace(account, key=key)
    if is_on(variables.get(f"CLAUDE_CODE_SKIP_{platform.upper()}_AUTH", "")):  # a gateway has its own
        token = variables.get("ANTHROPIC_AUTH_TOKEN", "")
        token_source = None if token else settings.key_helper(variables)
        return replace(account, token=token, source=token_source)
    library = "azure"
    command = ""
    login = ""
    if platform.is_aws:
        library = "aws"
        command = settings.aws_credential_export
        login = settings.aws_auth_refresh
    elif platform is Platform.VERTEX:
        library = "google"
        login = settings.gcp_auth_refresh
    source = TokenSource(
        setting=f"credentials for {TITLES[platform]}",
        library=library,
        command=command,
        login=login,
        environment=settings.variables,
    )
    return replace(account, source=source)


def _first(variables: Mapping[str, str], *names: str) -> str:
    return next((variables[name] for name in names if name in variables), "")


def _name(variables: Mapping[str, str], *names: str) -> str:
    """Return the first of some variables that is set, which names a region or a resource."""
    for name in names:
        if name in variables and not _NAME.fullmatch(variables[name]):
            raise UnsupportedSetting(f"{name}={variables[name]!r}", "Use only letters, digits and dashes")
    return _first(variables, *names)


def _read_profile(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of the AWS profile and of its services. Importing botocore takes too long."""
    profile = variables.get("AWS_PROFILE", "default")
    directory = f"{variables.get('HOME', '')}/.aws"
    values: dict[str, str] = {}
    for path in (
        variables.get("AWS_CONFIG_FILE", f"{directory}/config"),
        variables.get("AWS_SHARED_CREDENTIALS_FILE", f"{directory}/credentials"),
    ):
        parser = configparser.RawConfigParser(strict=False, inline_comment_prefixes=("#", ";"))
        try:
            parser.read(Path(path).expanduser())
        except configparser.Error, ValueError:  # its text may quote a secret
            raise UnsupportedSetting(f"{path}, which can't be read", "Correct the file") from None
        for section in filter(parser.has_section, (profile, f"profile {profile}")):
            values |= parser[section]
        if parser.has_section(services := f"services {values.get('services')}"):
            values |= parser[services]
    return {name: value for name, value in values.items() if value}
