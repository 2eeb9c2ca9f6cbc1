"""Reads the user-level and system-level settings of pip, uv, npm, Go and Cargo, never a repository's."""

import configparser
import re
import shutil
import tomllib
from base64 import b64decode
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import tomli_w

from codeconvoy.workers.isolation.toolchains.mirrors import basic_login
from codeconvoy.workers.isolation.toolchains.tool_settings import ToolSettings, read_existing, variable_name

_PYTHON_SOURCES = ("index-url", "extra-index-url", "find-links")
_PIP_OPTIONS = (
    *("trusted-host", "no-index", "timeout", "default-timeout", "retries", "pre", "prefer-binary"),
    *("only-binary", "no-binary", "break-system-packages", "disable-pip-version-check"),
)
_UV_OPTIONS = (
    *("index-strategy", "no-index", "allow-insecure-host", "insecure-host", "exclude-newer", "prerelease"),
    *("resolution", "python", "python-preference", "python-downloads", "http-timeout", "frozen", "locked"),
)
_NPM_OPTIONS = (
    *("strict-ssl", "legacy-peer-deps", "ignore-scripts", "engine-strict", "save-exact", "audit", "fund"),
    *("update-notifier", "omit-lockfile-registry-resolved", "replace-registry-host", "nodedir", "yes"),
)
_PNPM_STORE = "~/.local/share/pnpm/store"
_GO_SOURCES = ("GOPROXY", "GOSUMDB")
_GO_OPTIONS = (
    *("GOFLAGS", "GOTOOLCHAIN", "GOEXPERIMENT", "GOPRIVATE", "GONOPROXY", "GONOSUMDB", "GOINSECURE"),
    *("GO111MODULE", "CGO_ENABLED", "CGO_CFLAGS", "CGO_LDFLAGS"),
)
_CARGO_SOURCES = ("registry", "index", "local-registry", "directory")
_ASSIGNMENT = re.compile(r"(?m)^[ \t]*([^\s#;=]+)[ \t]*=[ \t]*(.*?)[ \t]*$")


def read_pip(settings: ToolSettings) -> None:
    """Read pip.conf and the variables `PIP_…`."""
    parser = configparser.RawConfigParser(strict=False)
    activated = settings.environment.get("VIRTUAL_ENV") or settings.environment.get("CONDA_PREFIX")
    for text in read_existing(
        *("/etc/xdg/pip/pip.conf", "/etc/pip.conf", settings.home / ".pip/pip.conf"),
        settings.locate("XDG_CONFIG_HOME", ".config") / "pip/pip.conf",
        f"{activated}/pip.conf" if activated else "",
        settings.locate("PIP_CONFIG_FILE", ""),
    ):
        parser.read_string(text)
    sections = filter(parser.has_section, ("global", "install"))
    found = {
        key.replace("_", "-"): " ".join(value.split())
        for name in sections
        for key, value in parser.items(name)
    }
    found |= settings.variables_with("PIP_")
    settings.add_certificates(found.get("cert", ""))
    settings.proxy = settings.proxy or found.get("proxy", "")
    if kept := _select(settings, found, _PYTHON_SOURCES, _PIP_OPTIONS):
        settings.files[".config/pip/pip.conf"] = f"[global]\n{_assignments(kept)}"


def read_uv(settings: ToolSettings) -> None:
    """Read uv.toml and the variables `UV_…`."""

    def login(index: str) -> str:
        prefix = f"UV_INDEX_{variable_name(index)}_"
        user, password = (settings.environment.get(prefix + part, "") for part in ("USERNAME", "PASSWORD"))
        return basic_login(user, password) if user or password else ""

    own = settings.locate("UV_CONFIG_FILE", settings.locate("XDG_CONFIG_HOME", ".config") / "uv/uv.toml")
    kept: dict[str, Any] = {}
    for found in map(tomllib.loads, read_existing(own, "/etc/uv/uv.toml")):
        kept = _select(settings, found, _PYTHON_SOURCES, _UV_OPTIONS) | kept
        if "pip" in found:
            kept.setdefault("pip", _select(settings, found["pip"], _PYTHON_SOURCES, _UV_OPTIONS))
        for index in found.get("index", ()):
            options = ("name", "default", "explicit", "format")
            kept.setdefault("index", []).append(
                _select(settings, index, ["url"], options, login(index.get("name", "")))
            )
    if kept:
        settings.files[".config/uv/uv.toml"] = tomli_w.dumps(kept)
    for key, value in settings.variables_with("UV_").items():
        if key in (*_PYTHON_SOURCES, "index", "default-index", "python-install-mirror"):
            indexes = (settings.add_sources(one, login(one.partition("=")[0])) for one in value.split())
            settings.variables[f"UV_{variable_name(key)}"] = " ".join(indexes)
        elif key in _UV_OPTIONS:
            settings.variables[f"UV_{variable_name(key)}"] = value


def read_npm(settings: ToolSettings) -> None:
    """Read .npmrc, which pnpm and Yarn 1 use too, and the variables `npm_config_…`."""
    given = settings.variables_with("NPM_CONFIG_")
    own = settings.home / given.get("userconfig", ".npmrc")
    node = shutil.which("node", path=settings.environment.get("PATH", ""))
    installed = given.get("globalconfig") or (
        Path(node).resolve().parent.parent / "etc/npmrc" if node else ""
    )
    text = "\n".join(read_existing("/etc/npmrc", "/usr/etc/npmrc", "/usr/local/etc/npmrc", installed, own))
    text = re.sub(r"\$\{(\w+)\??\}", lambda name: settings.environment.get(name[1], ""), text)
    found = {key: value.strip("\"'") for key, value in _ASSIGNMENT.findall(text)} | given
    settings.add_certificates(found.get("cafile", ""))
    if not settings.proxy and "://" in (proxy := found.get("https-proxy") or found.get("proxy", "")):
        settings.proxy, settings.no_proxy = proxy, found.get("noproxy", "")
    kept = _select(settings, found, (), _NPM_OPTIONS)
    for key, url in found.items():
        if key.rpartition(":")[2] == "registry":
            kept[key] = settings.add_sources(url, _npm_login(found, url))
    if kept:
        settings.files[".npmrc"] = _assignments(kept)
    # pnpm would move its store into the checkout, because that is another mount than the home.
    settings.files[".config/pnpm/rc"] = f"store-dir={_PNPM_STORE}\n"
    settings.variables["pnpm_config_store_dir"] = _PNPM_STORE
    others = ("COREPACK_NPM_REGISTRY", "YARN_NPM_REGISTRY_SERVER")
    settings.variables |= _select(settings, settings.environment, others, ["COREPACK_INTEGRITY_KEYS"])


def _npm_login(found: Mapping[str, str], registry: str) -> str:
    """Return the login whose key, such as `//host/path/:_authToken`, matches most of a registry's URL."""
    place = registry.partition("://")[2].rstrip("/")
    while place:
        for prefix in (f"//{place}/:", f"//{place}:"):
            if token := found.get(f"{prefix}_authToken"):
                return f"Bearer {token}"
            if encoded := found.get(f"{prefix}_auth"):
                return f"Basic {encoded}"
            if password := found.get(f"{prefix}_password"):
                return basic_login(found.get(f"{prefix}username", ""), b64decode(password).decode())
        place = place.rpartition("/")[0]
    return ""


def read_go(settings: ToolSettings) -> None:
    """Read the file that `go env -w` writes, and Go's variables."""
    path = settings.locate("GOENV", settings.locate("XDG_CONFIG_HOME", ".config") / "go/env")
    found = dict(_ASSIGNMENT.findall("".join(read_existing(path))))
    found |= {name: value for name, value in settings.environment.items() if value}
    settings.variables |= _select(settings, found, _GO_SOURCES, _GO_OPTIONS)


def read_cargo(settings: ToolSettings) -> None:
    """Read config.toml and credentials.toml in Cargo's home, and the variables `CARGO_REGISTRIES_…`."""
    home = settings.locate("CARGO_HOME", ".cargo")
    found, logins = (
        tomllib.loads(next(read_existing(home / name, home / f"{name}.toml"), ""))
        for name in ("config", "credentials")
    )
    settings.add_certificates(found.get("http", {}).get("cainfo", ""))
    settings.proxy = settings.proxy or found.get("http", {}).get("proxy", "")
    kept = _select(settings, found, (), ("alias", "net", "profile", "target"))
    if build := _select(settings, found.get("build", {}), (), ("jobs", "rustflags", "target")):
        kept["build"] = build
    for name, source in found.get("source", {}).items():
        kept.setdefault("source", {})[name] = _select(settings, source, _CARGO_SOURCES, ["replace-with"])
    registries = found.get("registries", {})
    for key, url in settings.variables_with("CARGO_REGISTRIES_").items():
        if key.endswith("-index"):
            registries.setdefault(key.removesuffix("-index"), {})["index"] = url
    for name, registry in registries.items():
        stored = (registry | logins.get("registries", {}).get(name, {})).get("token", "")
        token = settings.environment.get(f"CARGO_REGISTRIES_{variable_name(name)}_TOKEN", stored)
        entry = kept.setdefault("registries", {})[name] = _select(
            settings, registry, _CARGO_SOURCES, ["protocol"], token
        )
        if token:  # without any token, Cargo sends no request to a registry that requires one
            entry |= {"token": "added-by-the-worker", "credential-provider": "cargo:token"}
    if kept:
        settings.files[".cargo/config.toml"] = tomli_w.dumps(kept)


def _select(
    settings: ToolSettings,
    found: Mapping[str, Any],
    sources: Iterable[str],
    options: Iterable[str],
    authorization: str = "",
) -> dict[str, Any]:
    """Return the `options` as they are and the `sources` without logins, and record those as mirrors."""
    kept = {key: found[key] for key in options if key in found}
    for key in sources:
        if isinstance(value := found.get(key), list):
            kept[key] = [settings.add_sources(one, authorization) for one in value]
        elif value:
            kept[key] = settings.add_sources(value, authorization)
    return kept


def _assignments(values: Mapping[str, str]) -> str:
    return "".join(f"{key}={value}\n" for key, value in values.items())
