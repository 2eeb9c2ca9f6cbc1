"""Finds all projects of a repository, and joins their commands into one `prepare` and one check."""

import posixpath
import re
import shlex
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import count

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.named_checks import MAX_COMMANDS, ProjectCheck, check_commands
from codeconvoy.schemas.text.globs import literal_glob
from codeconvoy.workers.ecosystems.catalog import detect_kinds, gather
from codeconvoy.workers.ecosystems.project import (
    JVM_STYLE_REPORT_FILE,
    PRINTED_REPORT,
    REPORT_FILE,
    ProjectFiles,
    ProjectKind,
    Rank,
    is_below,
    report_from,
)

_MANIFESTS = gather(lambda ecosystem: (*ecosystem.manifests, *ecosystem.further_manifests))
_UNSUPPORTED = re.compile("|".join(gather(lambda ecosystem: ecosystem.unsupported_manifests)))
_ASIDE = re.compile(
    r"(?:^|/)(?:[._][^/]*|[^/]*\{\{[^/]*|examples?|samples?|demos?|playgrounds?|templates?|docs?|fuzz"
    r"|bench(?:es|marks?)?|tests?|test[-_]?data|[\w-]*fixtures?|src/it|src/main/resources"
    r"|vendor(?:ed)?|third[-_]?party|external|node_modules)(?:/|$)",
    re.IGNORECASE,
)
_ASIDE_REASON = "it looks like an example, documentation, test data or a copy of another project"
UNKNOWN_COMMANDS = "its commands are not known"
_JVM_REPORTS = "/TEST-*.xml"
_NAME_CHARS = 36


@dataclass(frozen=True, slots=True)
class Project:
    """One project of a repository: its folder, which is empty for the top, and its detected kind."""

    folder: str
    kind: ProjectKind

    def __str__(self) -> str:
        if self.folder:
            return f"{self.kind.name} in {self.folder}/"
        return self.kind.name

    def accelerated(self) -> Project:
        return replace(self, kind=self.kind.accelerated())

    def without_report(self) -> Project:
        return replace(self, kind=replace(self.kind, reporting=None, parts=()))

    def from_top(self, command: str) -> str:
        folder = f"./{self.folder}" if self.folder.startswith("-") else self.folder
        if folder:
            return f"cd {shlex.quote(folder)} && {command}"
        return command

    def covers(self, other: Project) -> bool:
        folders = (posixpath.join(self.folder, member) for member in self.kind.covered)
        return self.kind.language == other.kind.language and other.folder in folders


@dataclass(slots=True)
class Layout:
    """The projects of a repository, the outer ones first."""

    projects: list[Project] = field(default_factory=list)
    left_out: dict[str, list[str]] = field(default_factory=dict)
    """The names of the projects that are not set up, grouped by the reason."""

    def leave_out(self, project: Project | str, reason: str) -> None:
        self.left_out.setdefault(reason, []).append(str(project))


@dataclass(frozen=True, slots=True)
class JoinedCommands:
    """The job fields that install and test some projects."""

    prepare: str
    check: ProjectCheck
    check_report: str = ""
    recheck: str = ""


def detect_layout(files: ProjectFiles) -> Layout:
    """Find all projects of a repository, and return those to install and test, and those that are left out.

    Raises:
        BadInput: a manifest at the top does not parse.
    """
    layout = Layout()
    seen: list[Project] = []
    submodules = re.findall(r"(?m)^\s*path\s*=\s*(.*\S)", files.text(".gitmodules"))
    for folder in ("", *files.folders_with(*_MANIFESTS)):
        is_aside = bool(_ASIDE.search(folder)) or is_below(f"{folder}/", submodules)
        try:
            kinds = detect_kinds(files.inside(folder))
        except BadInput as error:
            if not folder:
                raise
            why_left_out = _ASIDE_REASON if is_aside else "it does not parse"
            layout.leave_out(f"{folder}/{error.field}", why_left_out)
            continue
        for kind in kinds:
            project_kind = replace(kind, check=kind.check or kind.build) if folder else kind
            project = Project(folder, project_kind)
            if any(outer.covers(project) for outer in seen):
                continue
            seen.append(project)
            if reason := _ASIDE_REASON if is_aside else _why_left_out(project, layout.projects):
                layout.leave_out(project, reason)
            else:
                layout.projects.append(project)
    for path in sorted(files.paths):
        if _UNSUPPORTED.fullmatch(posixpath.basename(path)):
            layout.leave_out(path, UNKNOWN_COMMANDS)
    if layout.projects and _only_delegates(top := layout.projects[0], layout.projects[1:], files):
        layout.leave_out(f"`{top.kind.check}`", "the projects below have checks of their own")
        layout.projects[0] = Project("", replace(top.kind, check="", reporting=None))
    return layout


def _why_left_out(project: Project, chosen: Sequence[Project]) -> str:
    kind = project.kind
    if not (kind.check and kind.has_sources) and (chosen or project.folder):
        return "no tests were found"
    for other in (other for other in chosen if other.folder == project.folder):
        is_generic = kind.rank in (Rank.BUILD_SYSTEM, Rank.WRAPPER)
        if is_generic or other.kind.language == kind.language:
            return f"{other.kind.name} tests that folder"
    if len(chosen) == MAX_COMMANDS:
        return f"a check has at most {MAX_COMMANDS} commands"
    return ""


def _only_delegates(top: Project, others: Sequence[Project], files: ProjectFiles) -> bool:
    """Return whether the top's script calls the projects below, which have all the tests."""
    folders = [other.folder for other in others if other.folder]
    if top.folder or not {*folders} & {*re.findall(r"\w[\w./-]*\w", top.kind.script)}:
        return False
    own = (path for path in files.paths if not (path.startswith(".") or is_below(path, folders)))
    return not any(re.search("(?i)test|spec", path) for path in own)


def join_commands(projects: Sequence[Project], *, with_reports: bool = True) -> JoinedCommands:
    """Return commands that start at the top. If several projects have tests, each gets a named check."""
    prepare_steps = (
        f"({project.from_top(project.kind.prepare)})" if project.folder else project.kind.prepare
        for project in projects
        if project.kind.prepare
    )
    prepare = " && ".join(prepare_steps)
    tested = [project for project in projects if project.kind.check]
    if len(members := [member for project in tested for member in _list_members(project)]) <= MAX_COMMANDS:
        tested = members
    if not with_reports:
        tested = [replace(project, kind=replace(project.kind, reporting=None)) for project in tested]
    if len(tested) != 1:
        return _named_checks(prepare, tested)
    (only,) = tested
    if (reporting := only.kind.reporting) is None:
        return JoinedCommands(prepare, only.from_top(only.kind.check))
    report = report_from(literal_glob(only.folder), reporting.check_report).lstrip("/")
    recheck = reporting.recheck and only.from_top(reporting.recheck)
    return JoinedCommands(prepare, only.from_top(reporting.check), report, recheck)


def find_splits(projects: Sequence[Project]) -> dict[str, str]:
    """Map each command of the projects' check to its variant that runs one shard of the tests, if any."""
    sharded = [replace(project, kind=project.kind.in_shards()) for project in projects]
    whole, split = (check_commands(join_commands(variant).check) for variant in (projects, sharded))
    return {whole[name]: command for name, command in split.items() if command != whole[name]}


def _list_members(project: Project) -> Iterator[Project]:
    if not project.kind.parts:
        yield project
    for part in project.kind.parts:
        yield Project(project.folder, part)


def _named_checks(prepare: str, tested: Sequence[Project]) -> JoinedCommands:
    """Return a check for each project. There is no recheck, since no command runs the tests of them all."""
    globs = [project.kind.reporting.check_report for project in tested if project.kind.reporting]
    # A job has one glob for all reports, and only our own file can be renamed.
    has_jvm = any(glob.endswith(_JVM_REPORTS) for glob in globs)
    checks: dict[str, str] = {}
    report = ""
    for project in tested:
        command = project.kind.check
        reporting = project.kind.reporting
        if reporting and reporting.check_report.endswith((REPORT_FILE, _JVM_REPORTS)):
            report_file = JVM_STYLE_REPORT_FILE if has_jvm else REPORT_FILE
            command = reporting.check.replace(REPORT_FILE, report_file)
            report = f"**{_JVM_REPORTS}" if has_jvm else f"**/{REPORT_FILE}"
        elif reporting and reporting.check_report == PRINTED_REPORT:
            command = reporting.check
            report = report or PRINTED_REPORT  # a named command that writes no file is read under any glob
        checks[_check_name(project, checks)] = project.from_top(command)
    return JoinedCommands(prepare, checks or "", report)


def _check_name(project: Project, taken: Container[str]) -> str:
    words = re.findall(r"[A-Za-z0-9]+", f"{project.folder}/{project.kind.member}")
    name = "-".join(words)[-_NAME_CHARS:].lstrip("-") or project.kind.name.split()[0].lower()
    numbered = (f"{name}-{number}" for number in count(2))
    if name in taken:
        return next(other for other in numbered if other not in taken)
    return name
