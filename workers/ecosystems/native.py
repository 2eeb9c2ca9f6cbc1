"""C and C++: CMake and Make."""

import posixpath
import re

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, Purpose, SettingsFile
from codeconvoy.workers.ecosystems.project import (
    BUILD_FOLDER,
    REPORT_FILE,
    ProjectFiles,
    ProjectKind,
    Rank,
    Reporting,
)

_LISTS = "CMakeLists.txt"
_HAS_TESTS = re.compile(r"(?im)^\s*(?:enable_testing\s*\(|include\s*\(\s*CTest\b)")
_DOWNLOADS = re.compile(r"(?im)^\s*(?:FetchContent_Declare|CPM(?:Add|Find)Package)\s*\(")
_TEST_OPTION = re.compile(
    r'(?im)^\s*option\s*\(\s*((?:\w+_)?(?:BUILD|ENABLE|WITH)_(?:UNIT_?)?TEST(?:S|ING)?|[a-z\d]+_TESTS?)\s+"[^"]*"\s*(?:OFF\s*)?\)'
)
_MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
"""The names that make looks for, in its order."""
_RULE = re.compile(r"(?m)^([^\s#:=][^#:=\n]*)::?(?![:=])(?![^\n;#]*=)")


def _detect_cmake(files: ProjectFiles) -> ProjectKind | None:
    if not files.has(_LISTS):
        return None
    scripts = (path for path in files.paths if posixpath.basename(path) == _LISTS or path.endswith(".cmake"))
    text = "\n".join(map(files.text, scripts))
    # What an agent builds by this command must not land.
    is_ignored = re.search(r"(?m)^/?build\*?/?\s*$", files.text(".gitignore"))
    is_free = is_ignored and not any(path.startswith("build/") for path in files.paths)
    folder = "build" if is_free else BUILD_FOLDER
    options = "".join(f" -D{name}=ON" for name in dict.fromkeys(_TEST_OPTION.findall(files.text(_LISTS))))
    configure = f"cmake -S . -B {folder}{options}"
    prepare = configure if _DOWNLOADS.search(text) else ""
    if prepare:
        configure += " -DFETCHCONTENT_FULLY_DISCONNECTED=ON"
    if not _HAS_TESTS.search(text):
        return ProjectKind("CMake", prepare, "", rank=Rank.BUILD_SYSTEM)
    build = f'cmake --build {folder} --parallel "$(nproc)"'
    check = f"{configure} && {build} && ctest --test-dir {folder} --output-on-failure --no-tests=error"
    reporting = Reporting(f"{check} --output-junit {REPORT_FILE}", f"{folder}/{REPORT_FILE}", "")
    return ProjectKind("CMake", prepare, check, reporting, Rank.BUILD_SYSTEM)


def _detect_make(files: ProjectFiles) -> ProjectKind | None:
    text = next((files.text(name) for name in _MAKEFILES if files.has(name)), "")
    targets = {target for rule in _RULE.findall(text) for target in rule.split()}
    test = next((name for name in ("test", "tests", "check") if name in targets), "")
    setup = next((name for name in ("deps", "dependencies", "install-deps") if name in targets), "")
    return ProjectKind("Make", setup and f"make {setup}", f"make {test}", rank=Rank.WRAPPER) if test else None


NATIVE = Ecosystem(
    detectors=(_detect_cmake, _detect_make),
    manifests=(_LISTS, "Makefile"),
    prepare_steps={
        r"cmake -S \. -B \S+(?: -D\w+=ON)*": ("CMakeLists.txt", "*.cmake"),
    },
    variables=("CC", "CXX", "CFLAGS", "CXXFLAGS", "CPPFLAGS", "LDFLAGS"),
    installations={"bin/cmake": ("share/cmake*",)},
    test_selections={r"ctest(?: .*)?": "-R TEST_NAME"},
    failed_tests=(
        r"\d+ - (.+) \((?:Failed|Not Run|Timeout|SEGFAULT|Subprocess aborted)\)",  # CTest
    ),
    last_lines=(r"g?make(?:\[\d+\])?: ",),
    settings_files=(SettingsFile(Purpose.TASKS, "g?make", r"(?:GNUm|m|M)akefile(?:\.\w+)?|[^/]*\.mk"),),
)
