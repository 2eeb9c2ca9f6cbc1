"""Decides what a sandbox sees of the worker's machine, from the worker's environment and settings alone."""

import configparser
import json
import netrc
import os
import re
import shutil
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from xml.etree.ElementTree import ParseError

from codeconvoy.schemas.errors import SetupProblem
from codeconvoy.schemas.events import Mode
from codeconvoy.workers.ecosystems.catalog import ECOSYSTEMS, gather
from codeconvoy.workers.ecosystems.mirrors import WebOrigin, basic_login
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings, read_existing
from codeconvoy.workers.sandbox.toolchains import python_packages
from codeconvoy.workers.sandbox.toolchains.browsers import (
    find_chromium,
    find_playwright_browsers,
    link_browsers,
)
from codeconvoy.workers.sandbox.toolchains.programs import (
    MAX_SINGLE_PROGRAMS,
    SYSTEM,
    find_secrets,
    holds_home,
    is_below,
    matching,
    outermost,
    paths_for,
)
from codeconvoy.workers.sandbox.toolchains.shared_files import (
    SharedFile,
    place_files,
    read_shared_files,
    read_shared_variables,
)
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess

CERTIFICATE_VARIABLES = gather(lambda ecosystem: ecosystem.certificate_variables)
_LAST_ON_PATH = ("/usr/local/bin", "/usr/bin", "/bin", str(Path(sys.executable).parent))
_INSTALLED_IN_HOME = (".local/bin", *gather(lambda ecosystem: ecosystem.home_programs))
_PREFIX_VARIABLES = gather(lambda ecosystem: ecosystem.prefix_variables)
_PLAIN_VARIABLES = ("LANG", "LC_ALL", "TZ", *gather(lambda ecosystem: ecosystem.variables))
_PROGRAMS = gather(lambda ecosystem: ecosystem.programs)
_CAP_SETUID = 1 << 7
_MANAGED = gather(lambda ecosystem: ecosystem.version_managers)


@dataclass(frozen=True, slots=True)
class Toolchains:
    """The programs, tool settings and mirrors of the worker's user that a sandbox may see and use.

    The default values give only the system's programs.
    """

    search_path: tuple[str, ...] = ()
    """The directories of the user's PATH, in the user's order."""
    paths: tuple[str, ...] = ()
    """Files and directories that are shown read-only, each at its own path."""
    hidden: tuple[str, ...] = ()
    """Files and folders inside those, or inside the system's directories, that are shown empty."""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    settings_files: Mapping[str, str] = field(default_factory=dict)
    """Package managers' settings without logins, by their path below the sandbox's home."""
    virtual_environment: Path | None = None
    user_packages: Path | None = None
    """The prefix of `pip install --user`."""
    web: WebAccess = field(default_factory=WebAccess)
    project: str = ""
    """The user's clone of the repository that a sandbox works on, if it is on this machine."""
    problems: tuple[SetupProblem, ...] = ()
    """The tools and settings that had to be left out, each with its remedy."""
    shared_files: tuple[SharedFile, ...] = ()
    """Ignored files that are copied into checkouts."""
    chromium: str = ""
    """The command for the machine's Chromium, if it has one."""
    playwright_browsers: tuple[Path, ...] = ()
    lost_settings: tuple[tuple[SetupProblem, tuple[str, ...]], ...] = ()
    """The `problems` that may cost an installer a guard, each with patterns for the files of its language."""

    def environment(self, home: str) -> dict[str, str]:
        """Return the variables, PATH included, for a sandbox whose programs have this home."""
        folders = [*(f"{home}/{name}" for name in _INSTALLED_IN_HOME), *self.search_path, *_LAST_ON_PATH]
        in_home = gather(lambda ecosystem: ecosystem.home_variables.items())
        variables = {name: f"{home}/{folder}" for name, folder in in_home}
        if "RUSTUP_HOME" in self.variables:  # otherwise even a query of the version writes to that directory
            variables["RUSTUP_AUTO_INSTALL"] = "0"
        if self.virtual_environment is not None:
            own = f"{home}/{python_packages.ENVIRONMENT}"
            variables["VIRTUAL_ENV"] = own
            folders.insert(folders.index(f"{self.virtual_environment}/bin"), f"{own}/bin")
        return {**variables, **self.variables, "PATH": ":".join(dict.fromkeys(folders))}

    def home_files(self, home: str) -> Iterator[python_packages.HomeFile]:
        for path, text in self.settings_files.items():
            yield path, text.encode(), Mode.FILE
        yield from link_browsers(self.playwright_browsers, home)
        if self.virtual_environment is not None:
            yield from python_packages.extend_environment(self.virtual_environment, home, self.project)
        if self.user_packages is not None:
            yield from python_packages.import_packages(self.user_packages, ".local", home, self.project)

    def fingerprint(self) -> str:
        """Return a hash that changes if a setting changes, or a program or a package is added or replaced."""
        # pyenv rewrites its shims whenever a shell starts.
        watched = [path for path in (*self.search_path, *self.paths) if not path.endswith("/shims")]
        if self.virtual_environment is not None:
            watched += map(str, matching(self.virtual_environment, [python_packages.SITE_PACKAGES]))
        times = [
            (path, os.stat(path).st_mtime_ns)
            for path in watched
            if os.path.isabs(path) and os.path.exists(path)
        ]
        described: list[object] = [times, self.search_path, dict(self.variables), dict(self.settings_files)]
        placed = place_files(self.shared_files, self.project)
        described += [(path, file.content.hex()) for path, file in placed.items()]
        return sha256(json.dumps(described, sort_keys=True).encode()).hexdigest()


SYSTEM_ONLY = Toolchains()


def program_folders(environment: Mapping[str, str], variables: Sequence[str]) -> list[str]:
    """Return the directories of the worker's machine that are on a sandbox's PATH.

    `environment` is the worker's, and `variables` are the entries of CONVOY_SANDBOX_VARIABLES.
    """
    path = read_shared_variables(variables, environment).get("PATH", environment.get("PATH", ""))
    return [folder for folder in (*path.split(":"), *_LAST_ON_PATH) if os.path.isabs(folder)]


def find_toolchains(
    environment: Mapping[str, str],
    paths: Sequence[str] = (),
    variables: Sequence[str] = (),
    mirrors: Sequence[str] = (),
    files: Sequence[str] = (),
) -> Toolchains:
    """Find the tools and tool settings of a worker's user.

    Args:
        environment: the worker's.
        paths: further files and directories to show.
        variables: further variables, each as `NAME` or `NAME=VALUE`.
        mirrors: URLs of further package repositories.
        files: ignored files to share, each as `/PATH` or `NAME=/PATH`.
    """
    settings = ToolSettings(environment, further_mirrors=mirrors, shared_variables=variables)
    settings.add_sources(" ".join(mirrors))
    shared_files, unshared = read_shared_files(files)
    lost = _read_settings(settings)
    problems = [*lost, *unshared]
    wanted = (entry for entry in variables if entry not in settings.declined)
    settings.variables |= read_shared_variables(wanted, environment)
    entries = settings.variables.pop("PATH", environment.get("PATH", "")).split(":")
    search_path = tuple(dict.fromkeys(os.path.normpath(entry) for entry in entries if entry))
    prefixes = [f"{environment[name]}/bin" for name in _PREFIX_VARIABLES if environment.get(name)]
    folders = [
        Path(entry) for entry in (*search_path, *prefixes) if os.path.isabs(entry) and os.path.isdir(entry)
    ]

    needed = {path for folder in folders for path in paths_for(folder)}
    needed |= {*_managed_toolchains(settings), *matching(settings.home, [".local/lib/python*/site-packages"])}
    needed |= {path for path in settings.paths if os.path.exists(path) and not holds_home(path)}
    browsers = find_playwright_browsers(settings)
    needed.update(browsers)
    needed |= set(map(Path, filter(os.path.exists, paths)))
    problems += [
        SetupProblem(f"'{path}' does not exist", "Correct CONVOY_SANDBOX_PATHS")
        for path in paths
        if not os.path.exists(path)
    ]
    shown = outermost(needed | {path.resolve() for path in needed})
    problems += [
        SetupProblem(
            f"'{folder}' on the PATH has too many programs to mount each one in a sandbox",
            "Add it to CONVOY_SANDBOX_PATHS",
        )
        for folder in folders
        if not is_below(folder, (*SYSTEM, *shown))
        and not any(is_below(path, [folder]) for path in shown)
        and len(list(matching(folder, ["*"]))) > MAX_SINGLE_PROGRAMS
    ]
    problems += _report_unreadable(shown)
    problems += _report_snaps(search_path)
    activated = Path(environment.get("VIRTUAL_ENV", ""))
    is_activated = activated / "bin" in folders and os.path.exists(activated / "pyvenv.cfg")
    secrets = [path for folder in filter(os.path.isdir, {*folders, *needed}) for path in find_secrets(folder)]
    if is_activated:
        secrets += matching(activated, python_packages.ACTIVATION_SCRIPTS)
    virtual_environment = activated if is_activated else None
    return Toolchains(
        search_path=search_path,
        paths=shown,
        hidden=_find_hidden(secrets, shown, paths),
        variables=settings.variables,
        settings_files=settings.files,
        virtual_environment=virtual_environment,
        user_packages=settings.home / ".local",
        web=_web_access(settings, problems),
        problems=tuple(problems),
        shared_files=shared_files,
        chromium=find_chromium(search_path),
        playwright_browsers=browsers,
        lost_settings=tuple(lost.items()),
    )


def read_tool_settings(environment: Mapping[str, str], variables: Sequence[str]) -> ToolSettings:
    """Read only the tools' settings, which takes a thirtieth of the time of `find_toolchains`."""
    settings = ToolSettings(environment, shared_variables=variables)
    _read_settings(settings)
    return settings


def _read_settings(settings: ToolSettings) -> dict[SetupProblem, tuple[str, ...]]:
    """Read the settings of all tools, and return `Toolchains.lost_settings`."""
    environment = settings.environment
    passed = (*_PLAIN_VARIABLES, *_PREFIX_VARIABLES)
    settings.variables |= {name: environment[name] for name in passed if environment.get(name)}
    for name in CERTIFICATE_VARIABLES:
        settings.add_certificates(environment.get(name, ""))
    readers = [
        (file, read, tuple(registry.files for registry in ecosystem.registries))
        for ecosystem in ECOSYSTEMS
        for file, read in ecosystem.settings_readers.items()
    ]
    lost: dict[SetupProblem, tuple[str, ...]] = {}
    for file, read, languages in (*readers, (".netrc", _read_netrc, ())):
        try:
            read(settings)
        except ValueError, TypeError, AttributeError, configparser.Error, ParseError, netrc.NetrcParseError:
            # A parser's own message may quote a line with a password.
            cause = f"'{file}' or a variable of its tool is malformed, so sandboxes can't use it"
            settings.lost.append(SetupProblem(cause, "Correct it"))
        lost = dict.fromkeys(settings.lost, languages) | lost
    return lost


def _read_netrc(settings: ToolSettings) -> None:
    """Give each mirror without a login the one that .netrc has for its host."""
    path = settings.locate("NETRC", ".netrc")
    hosts = netrc.netrc(path).hosts if os.path.isfile(path) and os.access(path, os.R_OK) else {}
    for number, mirror in enumerate(settings.mirrors):
        entry = hosts.get(mirror.origin.address) or hosts.get(mirror.origin.host)
        if entry and not mirror.authorization:
            settings.mirrors[number] = replace(mirror, authorization=basic_login(entry[0], entry[2]))


def _managed_toolchains(settings: ToolSettings) -> Iterator[Path]:
    """Yield the toolchains that version managers have installed, and set the variables that lead to them."""
    for program, variable, parent, default, patterns in _MANAGED:
        root = settings.locate(variable, settings.locate(*parent) / default)
        if shutil.which(program, path=settings.environment.get("PATH", "")):
            for path in matching(root, patterns):
                settings.variables.setdefault(variable, str(root))
                yield path


def _report_unreadable(shown: Sequence[str]) -> Iterator[SetupProblem]:
    """Yield a problem if commands can't read some of the paths, as after an installation with umask 077."""
    private = [path for path in filter(os.path.exists, shown) if not os.stat(path).st_mode & stat.S_IROTH]
    if private and _runs_commands_as_nobody():
        yield SetupProblem(
            f"a root worker runs commands as nobody, who can't read {', '.join(map(repr, private))}",
            "Allow that with `chmod -R o+rX`, or start the worker as an ordinary user",
        )


def _report_snaps(search_path: Sequence[str]) -> Iterator[SetupProblem]:
    """Yield a problem if tools are snaps: links to `snap`, whose helper needs capabilities to start them."""
    found = (shutil.which(name, path=":".join(search_path)) for name in _PROGRAMS)
    if snaps := [path for path in found if path and Path(path).resolve().name == "snap"]:
        yield SetupProblem(
            f"snaps can't run in a sandbox: {', '.join(map(repr, snaps))}",
            "If the project needs one, install it with apt or its own installer, earlier on the PATH",
        )


def _runs_commands_as_nobody() -> bool:
    capabilities = re.search(r"CapEff:\s*(\w+)", "".join(read_existing("/proc/self/status")))
    return bool(capabilities and int(capabilities[1], 16) & _CAP_SETUID)


def _find_hidden(files: Sequence[Path], shown: Sequence[str], wanted: Sequence[str]) -> tuple[str, ...]:
    """Return each path at which a sandbox would see a file with secrets, unless a setting names that file."""
    secrets = {path.resolve() for path in files} - {Path(path).resolve() for path in wanted}
    mounts = {Path(path): Path(path).resolve() for path in (*shown, "/usr")}
    return tuple(
        sorted(
            str(mount / secret.relative_to(real))
            for mount, real in mounts.items()
            for secret in secrets
            if secret.is_relative_to(real)
        )
    )


def _web_access(settings: ToolSettings, problems: list[SetupProblem]) -> WebAccess:
    def variable(name: str) -> str:
        return settings.environment.get(name) or settings.environment.get(name.upper(), "")

    proxies = {"no": variable("no_proxy") or settings.no_proxy}
    for scheme in ("http", "https"):
        if url := variable(f"{scheme}_proxy") or variable("all_proxy") or settings.proxy:
            proxies[scheme] = url if "://" in url else f"http://{url}"
            try:
                WebOrigin.of(proxies[scheme])
            except ValueError:
                remedy = f"Set {scheme.upper()}_PROXY to one"
                problems.append(SetupProblem(f"the proxy for {scheme} is not an HTTP proxy", remedy))
    return WebAccess(
        tuple(dict.fromkeys(settings.mirrors)), proxies, tuple(dict.fromkeys(settings.certificates))
    )
