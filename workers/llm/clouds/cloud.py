"""The settings by which a role reaches Claude through Bedrock, Vertex AI or Foundry. None is secret."""

import re
from collections.abc import Mapping
from enum import StrEnum

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.text import decoding

OPTION = "cloud"
"""The option that holds a role's `Cloud`. It comes from the user's variables, not from the roles file."""


class Platform(StrEnum):
    """The cloud API through which Claude is called: Bedrock, its Mantle endpoint, Vertex AI or Foundry.

    The name in capitals is part of Claude Code's variables, as in `CLAUDE_CODE_USE_BEDROCK`.
    """

    BEDROCK = "bedrock"
    MANTLE = "mantle"
    """Bedrock's second endpoint, which has Anthropic's own API."""
    VERTEX = "vertex"
    FOUNDRY = "foundry"

    @property
    def is_aws(self) -> bool:
        return self in (Platform.BEDROCK, Platform.MANTLE)


TITLES: Mapping[Platform, str] = {
    Platform.BEDROCK: "Amazon Bedrock",
    Platform.MANTLE: "Amazon Bedrock (Mantle)",
    Platform.VERTEX: "Google Vertex AI",
    Platform.FOUNDRY: "Microsoft Foundry",
}


class Cloud(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user's settings for calling Claude through a cloud: the platform, regions and model names."""

    platform: Platform
    region: str = ""
    project: str = ""
    """Google's project; empty for that of the credentials."""
    regions: Mapping[str, str] = {}
    """Other regions for some models, by id or by `model_key`."""
    is_priority: bool = False
    """Bedrock's priority tier is used."""
    variables: Mapping[str, str] = {}
    """Claude Code's variables that name the cloud's models and deployments."""
    overrides: Mapping[str, str] = {}
    """Claude Code's `modelOverrides`: the cloud's name of a model, by Anthropic's."""

    def region_of(self, model: str) -> str:
        return self.regions.get(model) or self.regions.get(model_key(model)) or self.region

    def address(self, region: str) -> str:
        """Return the default base URL of Bedrock, Mantle or Vertex AI in a region.

        This does not apply to Foundry, whose URL names a resource instead of a region.
        """
        if self.platform is Platform.BEDROCK:
            return f"https://bedrock-runtime.{region}.amazonaws.com"
        if self.platform is Platform.MANTLE:
            return f"https://bedrock-mantle.{region}.api.aws/anthropic"
        if region in ("us", "eu"):
            return f"https://aiplatform.{region}.rep.googleapis.com/v1"
        return f"https://{'' if region == 'global' else f'{region}-'}aiplatform.googleapis.com/v1"


def model_key(name: str) -> str:
    """Reduce a model's name to its family and version, so that different spellings compare equal.

    Both `claude-haiku-4-5@20251001` and `CLAUDE_4_5_HAIKU` give `claude-haiku-4-5`.
    """
    words = re.split(r"[-_]", name.lower().partition("@")[0])
    version = [word for word in words if word.isdecimal() and len(word) <= 2]
    family = [word for word in words if word.isalpha()]
    return "-".join((*family, *(*version, "0")[:2]))


def cloud_of(role: Role) -> Cloud | None:
    """Return the cloud settings that are stored in a role's option `cloud`; None if it uses no cloud.

    Raises:
        BadInput: the option is not valid, as when a roles file sets it by hand.
    """
    if OPTION not in role.options:
        return None
    try:
        return decoding.from_json(role.options[OPTION], type=Cloud)
    except msgspec.DecodeError as error:
        remedy = "Leave it out, and set a variable such as CLAUDE_CODE_USE_BEDROCK=1"
        raise BadInput(f"roles.{role.name}.options.{OPTION}", "a roles file can't set it", remedy) from error
