"""Reads from Maven's settings.xml where this user gets the artifacts of Maven Central."""

import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree.ElementTree import Element, ParseError, parse

from codeconvoy.schemas.errors import BadInput

_CENTRAL = "central"


@dataclass(frozen=True, slots=True)
class Repositories:
    """The places that Maven would look in."""

    local: Path
    mirror: str = field(default="", repr=False)
    """A URL, perhaps with a password. Empty: Maven Central itself."""
    login: tuple[str, str] | None = field(default=None, repr=False)


def find_repositories(environment: Mapping[str, str]) -> Repositories:
    """Read the user's settings, then those of the installed Maven. MVNW_REPOURL overrides their mirror.

    Raises:
        BadInput: a settings file can't be read.
    """
    home = Path(environment.get("HOME") or Path.home())
    files = [home / ".m2" / "settings.xml"]
    if maven := shutil.which("mvn", path=environment.get("PATH", "")):
        files.append(Path(maven).resolve().parent.parent / "conf" / "settings.xml")
    variables = {"user.home": str(home), **{f"env.{name}": value for name, value in environment.items()}}
    settings = Element("settings")
    for file in files:
        settings.extend(_read(file, variables))
    local = Path(settings.findtext("localRepository") or home / ".m2" / "repository")
    if url := environment.get("MVNW_REPOURL"):
        return Repositories(local, url)
    mirror = _mirror_of_central(settings.findall("mirrors/mirror"))
    if mirror is None:
        return Repositories(local)
    logins = (
        (server.findtext("username", ""), server.findtext("password", ""))
        for server in settings.findall("servers/server[username]")
        if server.findtext("id") == mirror.findtext("id")
    )
    return Repositories(local, mirror.findtext("url", ""), next(logins, None))


def _read(file: Path, variables: Mapping[str, str]) -> list[Element]:
    """The sections of a settings file, without namespaces and with `${…}` expanded."""
    try:
        root = parse(file).getroot()
    except FileNotFoundError:
        return []
    except (OSError, ParseError) as error:
        raise BadInput(str(file), f"it can't be read: {error}", "Correct or remove it") from error
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
        text = (element.text or "").strip()
        element.text = re.sub(r"\$\{(.+?)\}", lambda found: variables.get(found[1], found[0]), text)
    return list(root)


def _mirror_of_central(mirrors: Sequence[Element]) -> Element | None:
    """Choose as Maven does: a mirror of exactly this repository, else the first whose patterns match."""
    for mirror in sorted(mirrors, key=lambda mirror: mirror.findtext("mirrorOf") != _CENTRAL):
        patterns = {pattern.strip() for pattern in mirror.findtext("mirrorOf", "").split(",")}
        if patterns & {_CENTRAL, "*", "external:*"} and f"!{_CENTRAL}" not in patterns:
            return mirror
    return None
