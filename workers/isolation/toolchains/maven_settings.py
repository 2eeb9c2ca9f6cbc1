"""Reads the mirrors, repositories, logins and proxy in Maven's settings.xml."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

from codeconvoy.workers.isolation.toolchains.mirrors import basic_login
from codeconvoy.workers.isolation.toolchains.tool_settings import ToolSettings, read_existing

_COPIED = ("mirrors", "profiles", "activeProfiles", "pluginGroups")


def read_maven(settings: ToolSettings) -> None:
    """Read the user's settings.xml and that of the Maven on the PATH."""
    files = list(parse_maven_files(settings))
    logins = {
        server.findtext("id"): server_login(server)
        for file in reversed(files)
        for server in file.iterfind("servers/server")
    }
    kept = Element("settings")
    for name in _COPIED:
        entries: dict[str | None, Element] = {}
        for entry in (entry for file in files for entry in file.iterfind(f"{name}/*")):
            entries.setdefault(entry.findtext("id") or entry.text, entry)
        SubElement(kept, name).extend(list(entries.values()))
    for profile in kept.iterfind("profiles/profile"):
        for properties in profile.findall("properties"):  # the usual place of signing passphrases
            profile.remove(properties)
    for repository in kept.iter():
        if (url := repository.find("url")) is not None and repository.findtext("blocked") != "true":
            url.text = settings.add_sources(url.text or "", logins.get(repository.findtext("id"), ""))
    if files:
        settings.files[".m2/settings.xml"] = tostring(kept, encoding="unicode")
    for proxy in (proxy for file in files for proxy in file.iterfind("proxies/proxy")):
        if not settings.proxy and proxy.findtext("active") != "false":
            user, password = (quote(proxy.findtext(part, ""), safe="") for part in ("username", "password"))
            login = f"{user}:{password}@" if user else ""
            settings.proxy = f"http://{login}{proxy.findtext('host')}:{proxy.findtext('port', '8080')}"
            settings.no_proxy = proxy.findtext("nonProxyHosts", "").replace("|", ",").replace("*", "")


def parse_maven_files(settings: ToolSettings) -> Iterator[Element]:
    """Yield each settings file, the user's first, without namespaces and with `${env.NAME}` replaced."""
    paths = [settings.home / ".m2/settings.xml"]
    if program := shutil.which("mvn", path=settings.environment.get("PATH", "")):
        paths.append(Path(program).resolve().parent.parent / "conf/settings.xml")
    for root in map(fromstring, read_existing(*paths)):
        for element in root.iter():
            element.tag = element.tag.rpartition("}")[2]
            text = (element.text or "").strip().replace("${user.home}", str(settings.home))
            element.text = re.sub(
                r"\$\{env\.(\w+)\}", lambda name: settings.environment.get(name[1], ""), text
            )
        yield root


def server_login(server: Element) -> str:
    """Return the Authorization header for a server entry; empty if it has no login."""
    for header in server.iterfind("configuration/httpHeaders/property"):
        if header.findtext("name") == "Authorization":
            return header.findtext("value", "")
    user = server.findtext("username")
    return basic_login(user, server.findtext("password", "")) if user else ""
