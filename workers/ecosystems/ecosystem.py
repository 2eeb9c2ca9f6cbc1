"""The form in which each ecosystem describes its tools.

To add one, write a module like `go`, list it in `catalog.ECOSYSTEMS`, and give it a row in
docs/reference/project.md. Begin with `detectors`, `manifests` and `prepare_steps`. If `others` knows its
tools, move those entries over, and take its manifest out of `unsupported_manifests`. For
`convoy container`, name its packages in `tool_packages`.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from codeconvoy.workers.ecosystems.project import ProjectFiles, ProjectKind
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings

_DOCUMENT = re.compile(
    r".*\.(?:md|markdown|rst|adoc)"
    r"|(?:readme|changes|changelog|history|news|licen[cs]e|copying|notice|authors)(?:-\w+)?(?:\.txt)?",
    re.IGNORECASE,
)


class Purpose(Enum):
    """What a tool's settings file configures: commands, tests, lint rules, or the files that are searched."""

    TASKS = auto()
    """Commands, which may start any other tool."""
    TESTS = auto()
    LINT = auto()
    SEARCH = auto()
    """Which files a tool looks at."""


@dataclass(frozen=True, slots=True)
class SettingsFile:
    """Describes a settings file of a project's tool, and which edits of it alter what the tool does.

    Without `keys` or `pattern`, any edit outside its comments counts.
    """

    purpose: Purpose
    tools: str
    """A regular expression for the tools' names on a command line."""
    name: str
    """A regular expression for the end of its path."""
    keys: tuple[str, ...] = ()
    """Dotted globs for the keys that count in a TOML, JSON or INI file."""
    pattern: str = ""
    """A regular expression for the passages that count."""
    hides: str = ""
    """If set, the file counts only if it is new and shadows a file with the same stem and this suffix."""


C_LITERALS = r"""//.*|/\*(?s:.*?)\*/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`[^`]*`"""
"""Matches the comments and strings of the languages that look like C."""


@dataclass(frozen=True, slots=True)
class Evasions:
    """Patterns of code that silence certain linters or type checkers instead of fixing a problem, as a cast.

    For other tools, the same code is ordinary.
    """

    tools: str
    """A regular expression for the tools' names on a command line."""
    suffixes: tuple[str, ...]
    patterns: Mapping[str, str]
    """Regular expressions for a line without its indentation, by the names that users are shown."""
    skipped: str = C_LITERALS
    """A regular expression for the passages that are not searched, except for the first word of a string."""


@dataclass(frozen=True, slots=True)
class SourceChanges:
    """How a snapshot differs from the files that a cache was built from."""

    paths: frozenset[str]
    """All files that were edited, added or deleted."""
    has_symlink: bool
    """One of them is a symlink, whose time tools take from its target."""
    is_prepared_alike: bool
    """Both sources have the same inputs of `prepare`, or there is no `prepare`."""
    has_generated_files: bool
    """Either result of `prepare` has more in the checkout than a lock file."""

    @property
    def code(self) -> list[str]:
        return [path for path in self.paths if not _DOCUMENT.fullmatch(posixpath.basename(path))]


@dataclass(frozen=True, slots=True)
class BuildTool:
    """A build tool whose cache is kept between runs of the check.

    Only intermediate files are kept, so that no program is run whose source was deleted.
    """

    name: str
    select: Callable[[Collection[str]], Iterable[str]]
    """Return the files of the cache among the untracked ones."""
    is_usable: Callable[[SourceChanges], bool] = lambda changes: True
    outdated: Callable[[SourceChanges, Iterable[str]], Iterable[str]] = lambda changes, files: ()
    """Return those of the tracked files that must be built again although they have not changed."""
    survives_kill: bool = False
    """The tool never takes a half-written file for a whole one."""
    home_folder: str = ""
    """Set if the cache is in this folder of the home, and not in the checkout."""
    expiry_file: str = ""
    """A file of the home with a time in nanoseconds. The tool ignores older test results."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ToolchainBuild:
    """The compiled parts of a toolchain. They depend on no file of a project, so every run may reuse them."""

    title: str
    tool: str
    """The name of the `BuildTool` whose cache holds the same files."""
    manifest: str
    """The name of the file that marks a folder as one that uses the toolchain."""
    commands: str
    """A regular expression for the commands that need the parts. Others, such as `make`, are watched."""
    list_parts: str
    """A command that prints the names of the parts that such a folder needs."""
    options: tuple[str, ...]
    """The options of a check that need another build."""
    script: str
    """Builds in an empty folder. It gets those options as one argument, and then the parts."""
    home_folder: str
    """The entry of the home that holds the result."""
    build_folder: str
    """The folder of the home in which a command builds the parts if it does not get them."""


@dataclass(frozen=True, slots=True)
class PackageRegistry:
    """The public servers of a language's packages. Only projects in that language may reach them."""

    files: str
    """A regular expression for the names of the language's manifests and sources."""
    hosts: tuple[str, ...]
    archives: Mapping[str, str] = field(default_factory=dict)
    """For each other host on which it keeps packages, a pattern for their paths."""
    is_relay: bool = False
    """It passes a request on to any host that the URL names, so a file of an agent must not open it."""


class VersionManager(NamedTuple):
    """A program that keeps toolchains outside of the PATH."""

    program: str
    variable: str
    """The variable that names the toolchains' folder. If it is unset, that is `default` below `parent`."""
    parent: tuple[str, str]
    """The variable that names the parent folder, and that folder's default path below the home."""
    default: str
    shown: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Ecosystem:
    """A language with its package managers, build tools, test runners and linters."""

    # Projects
    detectors: tuple[Callable[[ProjectFiles], ProjectKind | None], ...] = ()
    manifests: tuple[str, ...] = ()
    """The names of the files that mark the root folder of a project."""
    further_manifests: tuple[str, ...] = ()
    """The names of other files for whose folders the `detectors` are asked."""
    unsupported_manifests: tuple[str, ...] = ()
    """Patterns for the names of the manifests that no detector reads."""
    shared_locks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The lock files that the members of a workspace share at its top, by the name of a member's manifest."""
    missing_packages: tuple[str, ...] = ()
    """Patterns for the output of tests that lack a package. The group is the name that was not found."""
    import_lists: tuple[str, ...] = ()
    """Globs of the files that declare the packages which code imports by name."""
    prepare_steps: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Patterns for the steps of the `prepare` that `detectors` write, each with the globs of its inputs."""
    generated: tuple[str, ...] = ()
    """Rules of a .gitignore for what the tools leave behind."""
    run_caches: tuple[str, ...] = ()
    """The names of the caches that any run leaves in a project. They are ignored, and not worth a notice."""
    build_output: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Rules of a .gitignore for a build tool's output, by the name of the manifest beside it.

    A matching file is dropped without a notice, so a rule must not cover a place where people keep scripts.
    """

    # Caches
    downloads: tuple[str, ...] = ()
    """Globs of the folders in the home that hold downloads, and nothing that was built or installed."""
    built_markers: Mapping[str, str] = field(default_factory=dict)
    """For a folder of `downloads` with exceptions, the file that marks a subfolder as built."""
    build_tools: tuple[BuildTool, ...] = ()
    toolchain_builds: tuple[ToolchainBuild, ...] = ()

    # Registries and mirrors
    registries: tuple[PackageRegistry, ...] = ()
    """The servers from which the package managers download by default."""
    queries: tuple[str, ...] = ()
    """Ends of the paths at which a POST to a registry only reads."""
    settings_readers: Mapping[str, Callable[[ToolSettings], None]] = field(default_factory=dict)
    """The readers of the user's settings, never a repository's, by the name of their file."""
    user_settings: tuple[str, ...] = ()
    """The paths of the files that `settings_readers` read: relative to the home, or absolute."""
    settings_variables: tuple[str, ...] = ()
    """The environment variables that name a settings file of the user."""
    certificate_variables: tuple[str, ...] = ()
    """The environment variables that name a file of certificate authorities."""
    offline_variables: Mapping[str, str] = field(default_factory=dict)
    """The variables that make the tools use their caches instead of failing on a network request."""
    cache_variables: Mapping[str, str] = field(default_factory=dict)
    """Replaces `offline_variables` behind a proxy that refuses downloads, if the tools show its reason."""
    quiet_variables: Mapping[str, str] = field(default_factory=dict)
    """The variables that keep the tools from asking a registry for their own updates."""
    proxy_variables: tuple[str, ...] = ()
    """The variables that name a proxy for the tools that ignore `https_proxy` and `http_proxy`."""
    proxy_switches: tuple[str, ...] = ()
    """The variables that must be `1` for the tools to use a proxy at all."""
    json_error_headers: tuple[bytes, ...] = ()
    """The request headers that identify a tool which shows an error only if it is JSON."""
    container_variables: tuple[str, ...] = ()
    """Patterns for the user's variables that a fleet in a container gets."""
    host_variables: tuple[str, ...] = ()
    """Patterns for the variables that a container never gets, since they name folders of the host."""

    # Toolchains
    programs: tuple[str, ...] = ()
    """The names of its compilers, interpreters and package managers on the PATH."""
    missing_tools: tuple[tuple[str, str], ...] = ()
    """Tools, each with a pattern for the error that it is missing or has the wrong version.

    The optional groups `needed` and `found` are versions, and `tool` replaces the name.
    """
    variables: tuple[str, ...] = ()
    """The user's variables that a sandbox gets as they are."""
    prefix_variables: tuple[str, ...] = ()
    """The environment variables that name an installation. A sandbox gets them too."""
    home_variables: Mapping[str, str] = field(default_factory=dict)
    """Variables that name a folder below the sandbox's home."""
    home_programs: tuple[str, ...] = ()
    """The folders of the home in which `prepare` installs programs."""
    system_files: tuple[str, ...] = ()
    """Globs of the paths outside of /usr that the system's installation needs."""
    version_managers: tuple[VersionManager, ...] = ()
    installations: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The folders that an installation needs beside `bin` and its libraries, by a file that identifies it."""
    secrets: tuple[str, ...] = ()
    """Globs of the files in an installation that a sandbox must see empty."""

    # Checks and finders
    test_selections: Mapping[str, str] = field(default_factory=dict)
    """Patterns for a command that runs tests, each with the arguments that make it run only some."""
    test_name_options: Mapping[str, str] = field(default_factory=dict)
    """Patterns for a command that has no `recheck`, each with the option that selects one more test."""
    script_of: Callable[[str, ProjectFiles], tuple[str, str] | None] = lambda command, files: None
    """Return the project's script that a command runs, and the separator before further arguments for it."""
    find_watchers: Callable[[str, ProjectFiles], Iterable[tuple[str, str]]] = lambda command, files: ()
    """Yield the test runners that a command starts in watch mode, each with its option to run once."""
    failed_tests: tuple[str, ...] = ()
    """Patterns for a line of output that reports a failed test. The group is its name."""
    failure_headings: tuple[str, ...] = ()
    """Patterns for the line above the text of one failure. The group is the test's name, or its end."""
    failure_ends: tuple[str, ...] = ()
    """Patterns for a line that no longer belongs to such a text."""
    library_frames: tuple[str, ...] = ()
    """Patterns for the lines of a stack trace that are outside the project."""
    line_prefixes: tuple[str, ...] = ()
    """Patterns for the label that a tool puts before each line of a workspace's member."""
    last_lines: tuple[str, ...] = ()
    """Patterns for the lines with which the tools end, whatever has failed."""
    settings_files: tuple[SettingsFile, ...] = ()
    suppressions: tuple[str, ...] = ()
    """Patterns for the comments that switch a linter off. The groups are the directive and its rules."""
    evasions: tuple[Evasions, ...] = ()


OPTIONS = r"(?: -\S+)*"
"""Matches the arguments of a command if each is an option, so that none names the tests to run."""
RULES = r"[\w@/.:*-]+(?:[ \t]*,[ \t]*[\w@/.:*-]+)*"
"""Matches the list of rules in a suppression."""
