"""Chooses the packages of conda-forge that have a project's tools.

The names are all written here. A repository is not trusted, so only the digits of its versions are taken.
"""

import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePosixPath

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.ecosystems.node_projects import choose_manager
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.ecosystems.repository import detect_layout

_NUMBER = r"[0-9]{1,4}(?:\.[0-9]{1,4}){0,2}"
_PIN = re.compile(rf"(?m)^\s*(?:v|[A-Za-z]+[-@])?({_NUMBER})")
_CLAUSE = re.compile(rf"(>=|<=|==|!=|~=|[<>^~=]|) *v?({_NUMBER})")
_MAX_RANGE_CHARS = 100
_USUAL = {"python": "3.15", "nodejs": "26"}
"""The versions for projects that allow several."""
_LONG_TERM_JAVAS = (17, 21, 25)
_JAVA_TARGET = (
    r"(?:<(?:(?:maven\.compiler\.)?(?:release|source|target)|java\.version)>"
    r"|JavaVersion\.VERSION_|(?:source|target)Compatibility[ =\"']+)"
    r"(?:1[._])?([0-9]{1,2})"  # Java 8 is also written 1.8
)
_PNPM_BY_LOCK = {"5": "7", "6": "8", "9": "10"}


@dataclass(frozen=True, slots=True)
class ToolPackage:
    """A package of conda-forge, with constraints on its version, the best first."""

    name: str
    program: str
    suitable: tuple[str, ...] = ("",)
    substitutes: tuple[str, ...] = ()
    """What is installed, with a warning, if conda-forge has no suitable version."""


def strip_version(spec: str) -> str:
    return re.split("[<>=]", spec)[0]


def pin_package(name: str, program: str, version: str) -> ToolPackage:
    """Return the conda-forge package `name`, pinned to the version number in the text `version`, if any.

    For 3.12.1, the fallbacks are 3.12, 3 and any version.
    """
    if (match := _PIN.search(version)) is None:
        return ToolPackage(name, program)
    parts = match[1].split(".")
    exact, *wider = (f"={'.'.join(parts[:count])}" for count in range(len(parts), 0, -1))
    return ToolPackage(name, program, (exact,), (*wider, ""))


def _choose(name: str, program: str, pin: str, allowed: object = "") -> ToolPackage:
    """Return a package in its pinned version, or else within a range as pip, Poetry or npm write it."""
    if _PIN.search(pin):
        return pin_package(name, program, pin)
    text = re.sub(r"(\S+) - ", r">=\1 <=", str(allowed)[:_MAX_RANGE_CHARS])
    ranges = [",".join(map(_translate, _CLAUSE.finditer(part))) for part in reversed(text.split("||"))]
    usual = [f"{part},={_USUAL[name]}".lstrip(",") for part in ranges if name in _USUAL]
    return ToolPackage(name, program, (*usual, *ranges), ("",) if all(ranges) else ())


def _translate(clause: re.Match[str]) -> str:
    """Return one clause of a range as conda writes it. There, `=3.12` means any 3.12."""
    operator, version = clause.groups()
    parts = version.split(".")
    fixed = {"^": parts[:1], "~": parts[:2], "~=": parts[:-1] or parts}
    if operator in fixed:
        return f">={version},={'.'.join(fixed[operator])}"
    if operator == "!=":
        return f"!={version}.*"
    if operator in ("", "=="):
        return f"={version}"
    return operator + version


@dataclass(frozen=True, slots=True)
class _Folder:
    """A folder of a repository. Version managers also read the files of the folders above it."""

    repository: ProjectFiles
    path: str

    def search(self, pattern: str, *names: str) -> str:
        """Search the files called `names` in this folder and then its parents, and return the first match.

        The result is group 1 of `pattern`, or empty.
        """
        for folder in (self.path, *map(str, PurePosixPath(self.path).parents)):
            for name in names:
                text = self.repository.text(posixpath.normpath(posixpath.join(folder, name)))
                if match := re.search(pattern, text, re.MULTILINE):
                    return match[1]
        return ""

    def find_pin(self, tool: str, *own_files: str) -> str:
        """Return the version in a tool's own files, or else in those of asdf, mise or SDKMAN."""
        shared = (".tool-versions", "mise.toml", ".mise.toml", ".sdkmanrc")
        own = self.search(r"^([^#\s].*)", *own_files)
        return own or self.search(rf"""^(?:{tool})[ \t=]["'\[ \t=]*(\S+)""", *shared)


def _python(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    manifests = ("pyproject.toml", "setup.py", "Pipfile", "requirements.txt", "tox.ini", ".python-version")
    if not files.has(*manifests, "manage.py"):
        return
    allowed = folder.search(
        r"""^[ \t]*(?:requires-python|python_requires|python) *= *["']?([^"'\n]+)""",
        *("pyproject.toml", "setup.cfg", "setup.py"),
    )
    pin = folder.find_pin("python", ".python-version") or folder.search('^python_version = "(.+)"', "Pipfile")
    yield _choose("python", "python", pin, allowed)
    tools = files.table("pyproject.toml", "tool")
    uv = files.table("pyproject.toml", "tool", "uv")
    yield _choose("uv", "uv", folder.find_pin("uv"), uv.get("required-version", ""))
    is_used = {
        "poetry": files.has("poetry.lock") or "poetry" in tools,
        "pdm": files.has("pdm.lock"),
        "pipenv": files.has("Pipfile"),
        "hatch": files.has("hatch.toml") or "envs" in files.table("pyproject.toml", "tool", "hatch"),
    }
    yield from (pin_package(name, name, folder.find_pin(name)) for name in is_used if is_used[name])


def _node(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    if not files.has("package.json", "pnpm-workspace.yaml"):
        return
    engines = files.table("package.json", "engines")
    volta = str(files.table("package.json", "volta").get("node", ""))
    pin = folder.find_pin("node|nodejs", ".nvmrc", ".node-version") or volta
    yield _choose("nodejs", "node", pin, engines.get("node", ""))
    manager = choose_manager(files)
    declared = str(files.table("package.json").get("packageManager", "")).partition("@")[2]
    # Another major version would rewrite the lock file.
    implied = {
        "pnpm": _PNPM_BY_LOCK.get(folder.search(r"^lockfileVersion: '?(\d+)", "pnpm-lock.yaml"), ""),
        "yarn": ">=2" if files.has(".yarnrc.yml") else "1",
        "bun": "",
    }
    if manager in implied:  # npm comes with Node
        allowed = engines.get(manager) or implied[manager]
        yield _choose(manager, manager, declared or folder.find_pin(manager), allowed)


def _go(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    manifests = ("go.work", "go.mod")
    if files.has(*manifests):
        oldest = folder.search(r"^toolchain go(\S+)", *manifests) or folder.search(r"^go (\S+)", *manifests)
        yield _choose(
            "go", "go", folder.find_pin("go|golang", ".go-version"), f">={oldest.partition('rc')[0]}"
        )


def _rust(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    if files.has("Cargo.toml"):
        pattern = r"""^(?:channel *= *["'])?(1\.[\d.]+|nightly|beta)"""
        pin = folder.search(pattern, "rust-toolchain.toml", "rust-toolchain") or folder.find_pin("rust")
        if pin in ("nightly", "beta"):  # conda-forge has only releases, so the user is warned
            yield ToolPackage("rust", "cargo", (f"={pin}",), ("",))
        else:
            oldest = folder.search(r'^rust-version *= *"(.+?)"', "Cargo.toml")
            yield _choose("rust", "cargo", pin, f">={oldest}")


def _java(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    gradle = ("build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts")
    if not files.has("pom.xml", *gradle):
        return
    toolchain = folder.search(r"(?:JavaLanguageVersion\.of|jvmToolchain)\((\d+)", *gradle)
    if pin := _PIN.search(toolchain or folder.find_pin("java", ".java-version")):
        major = pin[1].removeprefix("1.").partition(".")[0]  # each vendor numbers its builds differently
    else:
        major = str(_choose_java(folder, "pom.xml", *gradle))
    yield pin_package("openjdk", "javac", major)
    if files.has("pom.xml"):
        yield _choose("maven", "mvn", folder.find_pin("maven"), "3")
    if files.has(*gradle) and not files.has("gradlew"):
        yield pin_package("gradle", "gradle", folder.find_pin("gradle"))


def _choose_java(folder: _Folder, *manifests: str) -> int:
    """Return the oldest long-term Java that compiles for the project's target, or else the newest."""
    if target := int(folder.search(_JAVA_TARGET, *manifests) or 0):
        return next((java for java in _LONG_TERM_JAVAS if java >= target), target)
    # Gradle before 9.1 does not start on Java 25.
    has_old_gradle = folder.search(r"gradle-([1-8]|9\.0)[.-]", "gradle/wrapper/gradle-wrapper.properties")
    return min(_LONG_TERM_JAVAS) if has_old_gradle else max(_LONG_TERM_JAVAS)


def _others(files: ProjectFiles, folder: _Folder) -> Iterator[ToolPackage]:
    if files.has("CMakeLists.txt"):
        yield ToolPackage("cmake", "cmake")
        yield ToolPackage("ninja", "ninja")
    if files.has("Gemfile"):
        yield pin_package("ruby", "ruby", folder.find_pin("ruby", ".ruby-version"))


def detect_packages(files: ProjectFiles) -> list[ToolPackage]:
    """Return the packages for all projects of a repository. The outermost that names a version decides it."""
    folders = [""]
    with suppress(BadInput):  # `convoy init` reports a manifest that does not parse
        folders += (project.folder for project in detect_layout(files).projects)
    found: list[ToolPackage] = []
    for folder in dict.fromkeys(folders):
        inside = files.inside(folder)
        for detect in (_python, _node, _go, _rust, _java, _others):
            with suppress(BadInput):
                found += detect(inside, _Folder(files, folder))
    chosen: dict[str, ToolPackage] = {}
    for package in found:
        if package.name not in chosen or "" in chosen[package.name].suitable:
            chosen[package.name] = package
    return list(chosen.values())
