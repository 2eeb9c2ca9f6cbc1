"""Reads the user's settings of npm, pnpm, Yarn and Corepack."""

import json
import re
import shutil
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.setting_rules import SettingRules
from codeconvoy.workers.ecosystems.tool_settings import (
    ASSIGNMENT,
    ToolSettings,
    assignments,
    read_existing,
)

PNPM_LOGINS = ".config/pnpm/auth.ini"
PNPM_SETTINGS = ".config/pnpm/config.yaml"
PNPM_10_SETTINGS = ".config/pnpm/rc"
YARN_SETTINGS = ".yarnrc"
BERRY_SETTINGS = ".yarnrc.yml"
USER_SETTINGS = (
    ".npmrc",
    "/etc/npmrc",
    PNPM_LOGINS,
    PNPM_SETTINGS,
    PNPM_10_SETTINGS,
    YARN_SETTINGS,
    BERRY_SETTINGS,
)
_NPM = SettingRules(
    prefix="NPM_CONFIG_",
    sources=r"(?:.*-)?registry(?:-server)?",
    texts=r"(?:min|minimum)-release-age-exclude|trust-policy-exclude|allow-(?:scripts|builds)|before|tag"
    r"|(?:only|never|ignored)-built-dependencies|(?:public-)?hoist-pattern|save-prefix|scope|nodedir"
    r"|replace-registry-host|supported-architectures|cpu|registries|integrity-keys"
    r"|npm-preapproved-packages|approved-git-repositories|unsafe-http-whitelist|immutable-patterns"
    r"|default-semver-range-prefix|log-filters|script-shell|node-options",
    left_out=r"(?:init|telemetry)-.*|.*(?:publish-[a-z]+|always-auth|(?:ca|cert|key)-?file(?:-path)?|-proxy)"
    r"|.*(?:mirror|binary-(?:site|host|path)|cdnurl|download-host)"  # for the scripts of single packages
    r"|(?:global-|local-)?prefix|(?:user|global)config|auth|ca|root|tmp|devdir|disturl|python|node-gyp|argv"
    r"|editor|browser|viewer|shell|loglevel|(?:version-git-)?message|(?:version-tag|tag-version)-prefix"
    r"|npm-version|last-update-check|(?:yarn|ignore)-path|skills|global-packages-config"
    r"|call|package|global|location|workspaces?",  # npx and `npm run` set these for their own command
)
"""The rules for npm, pnpm, Yarn and Corepack, which read each other's files."""
_YARN_LINE = re.compile(r"""(?m)^("[^"]+"|[^\s#"]+?):?[ \t]+(.+?)[ \t]*$""")
_VARIABLE = re.compile(r"\$\{(\w+)(?:\?|:?-([^}]*))?\}")
_COMMENT = re.compile(r"[ \t][#;].*")
_BARE_KEY = re.compile(r"(?m)^[ \t]*([a-z-]+)[ \t]*$")
_PNPM_STORE = "~/.local/share/pnpm/store"


def read_npm(settings: ToolSettings) -> None:
    values = _read_npmrc(settings)
    _add_network(settings, values)
    find_login = partial(_find_login, values)
    if kept := settings.carry(values, _NPM, find_login) | _add_registries(settings, values, values):
        settings.files[".npmrc"] = assignments(kept)
    settings.carry_variables(_NPM, find_login)
    settings.carry_variables(replace(_NPM, prefix="COREPACK_"), find_login)


def read_yarn(settings: ToolSettings) -> None:
    """Add the user's Yarn settings to `settings`: the files of all versions, and `YARN_` variables."""
    rules = replace(_NPM, prefix="YARN_")
    npm = _read_npmrc(settings)
    # Yarn 1 keeps root's settings in /usr/local/share.
    paths = (
        "/etc/yarnrc",
        "/usr/local/etc/yarnrc",
        "/usr/local/share/.yarnrc",
        settings.home / YARN_SETTINGS,
    )
    lines = _YARN_LINE.findall(_COMMENT.sub("", "\n".join(read_existing(*paths))))
    classic = {key.strip('"'): value.strip('"') for key, value in lines}
    _add_network(settings, classic)
    if kept := settings.carry(classic, rules, partial(_find_login, classic | npm)):
        settings.files[YARN_SETTINGS] = "".join(f'"{key}" {_as_yarn_value(kept[key])}\n' for key in kept)

    berry = parse_document(_expand(settings, "".join(read_existing(settings.home / BERRY_SETTINGS))), "yaml")
    settings.add_certificates(berry.get("httpsCaFilePath", ""))
    settings.proxy = settings.proxy or berry.get("httpsProxy", "")
    find_login = partial(_find_login, npm | dict(_flatten_yarn_logins(berry)))
    if kept := settings.carry(berry, rules, find_login):
        settings.files[BERRY_SETTINGS] = json.dumps(kept, default=str)
    settings.carry_variables(rules, find_login)


def _as_yarn_value(value: str) -> str:
    """Quote all but switches and numbers. For Yarn 1, the text "false" is true."""
    return value if value in ("true", "false") or value.isdecimal() else f'"{value}"'


def _flatten_yarn_logins(config: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the logins of a .yarnrc.yml as lines of an .npmrc."""
    tables = (config, *config.get("npmScopes", {}).values())
    by_server = [(table.get("npmRegistryServer", ""), table) for table in tables]
    for url, table in (*by_server, *config.get("npmRegistries", {}).items()):
        place = url.partition("//")[2].rstrip("/")
        if token := table.get("npmAuthToken"):
            yield f"//{place}/:_authToken", token
        if login := table.get("npmAuthIdent"):
            yield f"//{place}/:_auth", b64encode(login.encode()).decode() if ":" in login else login


def read_pnpm(settings: ToolSettings) -> None:
    """Read the files to which pnpm writes since version 11. They override npm's, but only for pnpm."""
    folder = settings.locate("PNPM_CONFIG_HOME", settings.locate("XDG_CONFIG_HOME", ".config") / "pnpm")
    config = parse_document(_expand(settings, "".join(read_existing(folder / "config.yaml"))), "yaml")
    variables = settings.variables_with("PNPM_CONFIG_")
    npm = _read_npmrc(settings)
    stored = dict(_flatten_auth(config.get("_auth") or {}))
    # In ascending order of priority. A login also routes its scope, unless another setting does.
    own = {key: value for key, value in stored.items() if key not in npm or key.startswith("//")}
    own |= _parse_ini(settings, "".join(read_existing(folder / "auth.ini")))
    own |= _flatten_registries(config.get("registries") or {})
    own |= {_as_ini_key(key): value for key, value in config.items() if isinstance(value, str)}
    own |= _flatten_auth(json.loads(_expand(settings, variables.get("-auth", "{}"))))
    own |= variables
    values = npm | own
    _add_network(settings, own)
    _add_registries(settings, npm, values)  # pnpm may have the login for one of npm's registries
    if registries := _add_registries(settings, own, values):
        settings.files[PNPM_LOGINS] = assignments(registries)
    rules = replace(_NPM, prefix="PNPM_CONFIG_")
    find_login = partial(_find_login, values)
    # The other entries are in `registries` by now. These may also limit which packages a registry serves.
    routes = {
        url: entry
        for url, entry in (config.pop("registries", None) or {}).items()
        if isinstance(entry, dict) and entry.keys() - {"scopes"}
    }
    if routes:
        config["registries"] = {settings.add_source(url, find_login): routes[url] for url in routes}
    if options := settings.carry(config, rules, find_login):
        settings.files[PNPM_SETTINGS] = json.dumps(options, default=str)
    older = settings.carry(_parse_ini(settings, "".join(read_existing(folder / "rc"))), rules, find_login)
    settings.carry_variables(rules, find_login)
    # pnpm would move its store into the checkout, because that is another mount than the home.
    settings.files[PNPM_10_SETTINGS] = assignments(older | {"store-dir": _PNPM_STORE})
    settings.variables["pnpm_config_store_dir"] = _PNPM_STORE
    if store := own.get("store-dir"):  # pnpm itself and its global packages are links into the store
        settings.paths += (settings.home / store.removeprefix("~/")).glob("v*/links")


def _read_npmrc(settings: ToolSettings) -> dict[str, Any]:
    variables = settings.variables_with("NPM_CONFIG_")
    own = settings.home / variables.get("userconfig", ".npmrc").removeprefix("~/")
    node = shutil.which("node", path=settings.environment.get("PATH", ""))
    installed = variables.get("globalconfig") or (
        Path(node).resolve().parent.parent / "etc/npmrc" if node else ""
    )
    values: dict[str, Any] = {}
    for text in read_existing("/etc/npmrc", "/usr/etc/npmrc", "/usr/local/etc/npmrc", installed, own):
        values |= _parse_ini(settings, text)
    return values | variables


def _expand(settings: ToolSettings, text: str) -> str:
    return _VARIABLE.sub(lambda match: settings.environment.get(match[1]) or match[2] or "", text)


def _parse_ini(settings: ToolSettings, text: str) -> dict[str, Any]:
    """Parse an .npmrc. The lines of a key such as `omit[]` become a list."""
    text = _BARE_KEY.sub(r"\1=true", _COMMENT.sub("", text))
    values: dict[str, Any] = {}
    for key, quoted in ASSIGNMENT.findall(_expand(settings, text)):
        value = quoted.strip("\"'")
        values[key] = [*values.get(key, ()), value] if key.endswith("[]") else value
    return values


def _as_ini_key(name: str) -> str:
    return re.sub("[A-Z]", lambda capital: f"-{capital[0].lower()}", name)


def _registry_key(scope: str) -> str:
    return "registry" if scope in ("@", "default") else f"{scope}:registry"


def _flatten_registries(registries: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield pnpm's `registries` as lines of an .npmrc. It maps scopes to URLs, or URLs to their scopes."""
    for key, value in registries.items():
        if isinstance(value, str):
            yield _registry_key(key), value
        else:
            yield from ((_registry_key(scope), key) for scope in (value or {}).get("scopes", ()))


def _flatten_auth(auth: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield pnpm's `_auth`, which has a login for each URL and scope, as lines of an .npmrc."""
    for url, scopes in auth.items():
        place = url.partition("://")[2].rstrip("/")
        for scope, login in scopes.items():
            yield _registry_key(scope), url
            only = "" if scope == "@" else f"{scope}:"
            yield f"//{place}/:{only}_authToken", str(login.get("authToken", ""))


def _add_network(settings: ToolSettings, values: Mapping[str, str]) -> None:
    settings.add_certificates(values.get("cafile", ""))
    if not settings.proxy and "://" in (proxy := values.get("https-proxy") or values.get("proxy", "")):
        settings.proxy = proxy
        settings.no_proxy = values.get("noproxy") or values.get("no-proxy", "")


def _add_registries(
    settings: ToolSettings, values: Mapping[str, str], logins: Mapping[str, str]
) -> dict[str, str]:
    """Record the registries among `values` as mirrors, and return them without logins."""
    kept = {}
    for key, url in values.items():
        scope, _, name = key.rpartition(":")
        if name == "registry":
            kept[key] = settings.add_sources(url, _find_login(logins, url, scope))
    return kept


def _find_login(values: Mapping[str, str], registry: str, scope: str = "") -> str:
    """Return the login whose key, such as `//host/path/:_authToken`, matches most of a registry's URL."""
    place = registry.partition("://")[2].rstrip("/")
    while place:
        for prefix in (f"//{place}/:{scope}:", f"//{place}/:", f"//{place}:"):
            if token := values.get(f"{prefix}_authToken"):
                return f"Bearer {token}"
            if encoded := values.get(f"{prefix}_auth"):
                return f"Basic {encoded}"
            if password := values.get(f"{prefix}_password"):
                return basic_login(values.get(f"{prefix}username", ""), b64decode(password).decode())
        place = place.rpartition("/")[0]
    return ""
