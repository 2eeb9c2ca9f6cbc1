"""Describes the tools of C and C++ projects: their commands, files, caches and output.

The tools are CMake, Make, the compilers and their linters.
"""

import posixpath
import re
from dataclasses import replace

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, Evasions, Purpose, SettingsFile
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
_COMPILERS = r"g?cc|[gc]\+\+|clang|cppcheck|scan-build|cmake|meson|ninja"
_WARNING_FLAGS = (
    r"(?<![\w/-])(?:-W(?![alp],)[\w=+-]+|-w\b(?!-)|-fpermissive|-isystem|-pedantic|/[wW](?:[dX]?\d*)\b|SYSTEM\b"
    r"|\w*(?:WARNING_AS_ERROR|CLANG_TIDY|CPPCHECK|SKIP_LINTING|warning_level|werror)\b.*)"
)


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
    inner = files.folders_with(_LISTS)
    kind = ProjectKind("CMake", prepare, "", rank=Rank.BUILD_SYSTEM, language="CMake", covered=inner)
    if not _HAS_TESTS.search(text):
        return kind
    build = f'cmake --build {folder} --parallel "$(nproc)"'
    check = f"{configure} && {build} && ctest --test-dir {folder} --output-on-failure --no-tests=error"
    reporting = Reporting(f"{check} --output-junit {REPORT_FILE}", f"{folder}/{REPORT_FILE}", "")
    return replace(kind, check=check, reporting=reporting)


def _detect_make(files: ProjectFiles) -> ProjectKind | None:
    text = next((files.text(name) for name in _MAKEFILES if files.has(name)), "")
    targets = {target for rule in _RULE.findall(text) for target in rule.split()}
    test = next((name for name in ("test", "tests", "check") if name in targets), "")
    setup = next((name for name in ("deps", "dependencies", "install-deps") if name in targets), "")
    if not test:
        return None
    prepare = setup and f"make {setup}"
    words = set(re.findall(r"\w[\w./-]*\w", text))
    called = words.intersection(files.folders_with(*_MAKEFILES))
    return ProjectKind(
        "Make", prepare, f"make {test}", rank=Rank.WRAPPER, language="Make", covered=called, script=text
    )


NATIVE = Ecosystem(
    programs=("cmake", "ninja", "make"),
    missing_tools=(
        (
            "CMake",
            r"CMake (?P<needed>\S+ or higher) is required\.\s+You are running version\s+(?P<found>\S+)",
        ),
        ("a C or C++ compiler", r"No CMAKE_C(?:XX)?_COMPILER could be found"),
    ),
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
    settings_files=(
        SettingsFile(Purpose.TASKS, "g?make", r"(?:GNUm|m|M)akefile(?:\.\w+)?|[^/]*\.mk"),
        SettingsFile(Purpose.LINT, _COMPILERS, r"\.clang-tidy|compile_flags\.txt|\.?cppcheck[\w.-]*"),
        SettingsFile(
            Purpose.LINT,
            _COMPILERS,
            r"CMakeLists\.txt|CMakePresets\.json|[^/]*\.cmake|meson\.build|configure\.ac|compile_commands\.json",
            pattern=_WARNING_FLAGS,
        ),
    ),
    suppressions=(
        r"(?-i:\b(NOLINT(?:NEXTLINE|BEGIN)?))\b(?:\(([^)]*))?",
        r"""pragma[\s("]+((?:GCC|clang) +(?:diagnostic +ignored|system_header))(?:[\s\\"]+([\w=+-]+))?""",
        r"pragma[\s(]+(warning)\s*\(\s*(?:disable|suppress)\s*:([\d\s]*)",
        r"(?://|/\*)\s*(cppcheck-suppress(?:-begin|-file|-macro)?)(?![\w-])[\s\[]*([\w,]*)",
    ),
    evasions=(
        Evasions(
            _COMPILERS,
            (".c", ".h", ".cc", ".hh", ".cpp", ".hpp", ".cxx", ".hxx", ".inl", ".ipp"),
            {
                "cast to void": r"(?:^|[;{]|\belse|^(?:if\b|# *define ).*\)) *\(*\( *void *\) *[\w(*!]"
                r"|\bstatic_cast<void>|\bstd::ignore *=|\b(?:\w+_)?UNUSED\w*\(",
                "attribute": r"(?:\[\[|\b__attribute__ *\(\()[^;{)\]]*"
                r"\b_*(?:(?:maybe_)?unused|suppress|no_sanitize)|\b__(?:maybe_|always_)?unused\b",
                "disabled code": r"^# *if(?: +0\b|(?:ndef| *!).*__(?:clang_analyzer|cppcheck)__)",
            },
        ),
    ),
)
