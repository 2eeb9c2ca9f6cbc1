"""Reads from Maven's settings.xml where this user gets the artifacts of Maven Central."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree.ElementTree import Element, ParseError

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.ecosystems.jvm import parse_maven_files, server_login
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings

_CENTRAL = "central"


@dataclass(frozen=True, slots=True)
class MavenRepositories:
    """The places that Maven would look in."""

    local: Path
    mirror: str = field(default="", repr=False)
    """A URL, perhaps with a password. Empty: Maven Central itself."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The mirror's login."""


def find_repositories(environment: Mapping[str, str]) -> MavenRepositories:
    """Read the user's settings, then those of the installed Maven. MVNW_REPOURL overrides their mirror.

    Raises:
        BadInput: a settings file can't be read.
    """
    user, settings = ToolSettings(environment), Element("settings")
    try:
        for file in parse_maven_files(user):
            settings.extend(file)
    except ParseError as error:
        raise BadInput("Maven's settings.xml", f"it is not valid XML: {error}", "Correct it") from error
    local = Path(settings.findtext("localRepository") or user.home / ".m2" / "repository")
    if url := environment.get("MVNW_REPOURL"):
        return MavenRepositories(local, url)
    mirror = _mirror_of_central(settings.findall("mirrors/mirror"))
    if mirror is None:
        return MavenRepositories(local)
    servers = (
        one for one in settings.findall("servers/server") if one.findtext("id") == mirror.findtext("id")
    )
    login = next(map(server_login, servers), "")
    return MavenRepositories(local, mirror.findtext("url", ""), {"Authorization": login} if login else {})


def _mirror_of_central(mirrors: Sequence[Element]) -> Element | None:
    """Choose as Maven does: a mirror of exactly this repository, else the first whose patterns match."""
    for mirror in sorted(mirrors, key=lambda mirror: mirror.findtext("mirrorOf") != _CENTRAL):
        patterns = {pattern.strip() for pattern in mirror.findtext("mirrorOf", "").split(",")}
        if patterns & {_CENTRAL, "*", "external:*"} and f"!{_CENTRAL}" not in patterns:
            return mirror
    return None
