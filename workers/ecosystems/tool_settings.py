"""Collects package managers' settings, divided into what a sandbox gets and what stays with the worker."""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from codeconvoy.schemas.errors import SetupProblem
from codeconvoy.schemas.text.file_limits import read_limited
from codeconvoy.workers.ecosystems.mirrors import Mirror, login_in
from codeconvoy.workers.ecosystems.setting_rules import Passage, SettingRules, has_url_login, plain_name

ASSIGNMENT = re.compile(r"(?m)^[ \t]*([^\s#;=]+)[ \t]*=[ \t]*(.*?)[ \t]*$")
_URL = re.compile(r"https?://(?:[^\s/]*@)?[^\s,|]+")
_LOGIN = re.compile(r"(?<=://)[^\s/]*@")
_LOCAL_PATH = re.compile(r"(?:\A|(?<=[\s,|]))(file://)?(/[^\s,|]+)")

type FindLogin = Callable[[str], str]
"""Returns the Authorization header for a URL; empty if the tool has no login for it."""


@dataclass(slots=True)
class ToolSettings:
    """Collects the user's package manager settings: the variables, files and mirrors for a sandbox."""

    environment: Mapping[str, str] = field(repr=False)
    """The worker's environment variables."""
    variables: dict[str, str] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    """Settings files without logins, by their path below the sandbox's home."""
    paths: list[Path] = field(default_factory=list)
    """Local package directories and certificate files that the settings name."""
    mirrors: list[Mirror] = field(default_factory=list)
    proxy: str = field(default="", repr=False)
    """A proxy from a settings file, for use if the environment names none."""
    no_proxy: str = ""
    certificates: list[str] = field(default_factory=list)
    further_mirrors: Sequence[str] = field(default=(), repr=False)
    """The URLs of CONVOY_SANDBOX_MIRRORS."""
    shared_variables: Sequence[str] = field(default=(), repr=False)
    """The entries of CONVOY_SANDBOX_VARIABLES."""
    declined: set[str] = field(default_factory=set)
    """The entries `NAME=` that only leave a setting out. Yarn refuses to start with an unknown variable."""
    lost: list[SetupProblem] = field(default_factory=list)
    """The settings that may restrict an installer, but that a sandbox can't get."""

    @property
    def home(self) -> Path:
        return Path(self.environment.get("HOME") or os.path.expanduser("~"))

    def locate(self, variable: str, default: str | Path) -> Path:
        named = self.environment.get(variable, "")
        if os.path.isabs(named):
            return Path(named)
        return self.home / default

    def add_sources(self, value: str, authorization: str = "") -> str:
        """Record the mirrors and local directories in a setting, and return it without logins."""
        self.mirrors += [Mirror.of(url, authorization) for url in _URL.findall(value)]
        if os.path.isabs(value) and os.path.exists(value):  # its spaces separate nothing
            self.paths.append(Path(value))
        else:
            self.paths += [
                Path(unquote(path) if scheme else path) for scheme, path in _LOCAL_PATH.findall(value)
            ]
        return _LOGIN.sub("", value)

    def add_source(self, url: str, find_login: FindLogin) -> str:
        """Record `url` as a mirror, and return the URL without its login.

        The mirror gets the login from the URL, or else the one that `find_login` finds in a tool's settings.
        """
        return self.add_sources(url, login_in(url) or find_login(url))

    def add_logins(self, find_login: FindLogin) -> None:
        """Record the URLs of CONVOY_SANDBOX_MIRRORS for which `find_login` finds a login, with that login.

        A login alone makes no mirror: it may be for a git host, whose repositories agents must not read.
        """
        for url in filter(find_login, self.further_mirrors):
            self.add_source(url, find_login)

    def carry(
        self, values: Mapping[str, Any], rules: SettingRules, find_login: FindLogin = lambda url: ""
    ) -> dict[str, Any]:
        """Return those of a package manager's settings that `rules` let into a sandbox, without logins.

        Registries among them are recorded as mirrors. A setting that may be a restriction or a secret is
        added to `lost`.
        """

        def carry_table(table: Mapping[str, Any], parent: str) -> dict[str, Any]:
            parts = {key: carry_value(plain_name(parent, str(key)), table[key], parent) for key in table}
            return {key: part for key, part in parts.items() if part is not None}

        def carry_value(name: str, value: Any, parent: str) -> Any:
            match rules.judge(name, value, is_inner=bool(parent)), value:
                case Passage.COPIED, _:
                    return value
                case Passage.BY_PARTS, dict():
                    return carry_table(value, name)
                case Passage.SOURCE | Passage.BY_PARTS, list():
                    entries = (carry_value(name, entry, name) for entry in value)
                    return [entry for entry in entries if entry is not None]
                case Passage.SOURCE, str():
                    return self._carry_sources(value, find_login)
                case Passage.UNKNOWN, _ if self._is_shared(name, rules.prefix + variable_name(name)):
                    return value
            return None

        return carry_table(values, "")

    def carry_variables(self, rules: SettingRules, find_login: FindLogin = lambda url: "") -> None:
        """Copy the environment variables of a package manager that `rules` let into a sandbox to `variables`.

        They are not turned into a settings file, since variables override a project's own files.
        """
        for variable, value in self.environment.items():
            if variable.upper().startswith(rules.prefix):
                for kept in self.carry({variable[len(rules.prefix) :]: value}, rules, find_login).values():
                    self.variables[variable] = kept

    def _carry_sources(self, value: str, find_login: FindLogin) -> str:
        first = len(self.paths)
        sources = [value] if os.path.exists(value) else value.split()
        kept = [
            self.add_sources(source, "" if has_url_login(source) else find_login(source))
            for source in sources
        ]
        # A file of constraints may name an index, with its password.
        for path in [path for path in self.paths[first:] if has_url_login("".join(read_existing(path)))]:
            self.paths.remove(path)
            self.lost.append(SetupProblem(f"'{path}' has a login in a URL", "Move that login to ~/.netrc"))
        return " ".join(kept)

    def _is_shared(self, name: str, variable: str) -> bool:
        """Return whether the user has shared an unknown setting. If they have not decided, it is `lost`."""
        decisions = self.shared_variables
        if f"{variable}=" in decisions:
            self.declined.add(f"{variable}=")
        elif not any(entry.partition("=")[0].upper() == variable for entry in decisions):
            cause = f"your setting '{name}' may restrict an installer, but may also hold a secret"
            remedy = (
                f"Add '{variable}' to CONVOY_SANDBOX_VARIABLES to share it, or '{variable}=' to go without"
            )
            self.lost.append(SetupProblem(cause, remedy))
        return variable in decisions

    def select(
        self, values: Mapping[str, Any], sources: Iterable[str], options: Iterable[str]
    ) -> dict[str, Any]:
        """Return the entries of `values` whose keys are in `options` or `sources`.

        The values of `sources` name registries: they are recorded as mirrors, and returned without their
        logins.
        """
        kept = {key: values[key] for key in options if key in values}
        for key in sources:
            if isinstance(value := values.get(key), list):
                kept[key] = [self.add_sources(source) for source in value]
            elif value:
                kept[key] = self.add_sources(value)
        return kept

    def add_certificates(self, name: str) -> None:
        path = self.home / name.removeprefix("~/")
        if name and os.path.isfile(path):
            self.certificates.append(str(path))

    def variables_with(self, prefix: str) -> dict[str, str]:
        """Return the variables that begin with a prefix, named as in a settings file: `index-url`."""
        return {
            name[len(prefix) :].lower().replace("_", "-"): value
            for name, value in self.environment.items()
            if name.upper().startswith(prefix) and value
        }


def read_existing(*paths: str | Path) -> Iterator[str]:
    for path in paths:
        if os.path.isfile(path) and os.access(path, os.R_OK):
            yield read_limited(Path(path)).decode("utf-8-sig", "replace").replace("\r\n", "\n")


def variable_name(name: str) -> str:
    """Return the name of an index or a registry as uv and Cargo spell it in a variable."""
    return re.sub(r"\W", "_", name).upper()


def assignments(values: Mapping[str, Any]) -> str:
    """Return the lines of an INI file. A list gets one line for each entry, as npm's `omit[]` does."""
    return "".join(
        f"{key}={entry}\n"
        for key, value in values.items()
        for entry in (value if isinstance(value, list) else [value])
    )
