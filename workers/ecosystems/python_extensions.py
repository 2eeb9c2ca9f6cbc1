"""Makes the check of a Python package build its extension modules.

An editable install follows the edits of Python files, but keeps what `prepare` has compiled. The check
therefore installs the package again, and its build backend decides what to compile.
"""

import re
import shlex
from collections.abc import Sequence
from dataclasses import replace

from codeconvoy.workers.ecosystems.project import ProjectFiles, ProjectKind, strings

_BUILD_SCRIPTS = ("setup.py", "build.py", "hatch_build.py", "pdm_build.py")
_SOURCES = (".c", ".cc", ".cpp", ".cxx", ".pyx", ".rs", ".f", ".f90", ".cu")
_EXTENSIONS = re.compile(
    r"\b(?:(?:ext|cffi)[-_]modules|maturin|mesonpy|scikit.build|setuptools.rust|hatch-cython|poetry\.build)"
)
_ASKED_FOR = {
    "hatchling": ("editables",),
    "pdm": ("editables",),
    "mesonpy": ("ninja",),
    "scikit_build_core": ("cmake", "ninja"),
}
"""The packages that a backend requests only during a build."""


def with_rebuild(
    kind: ProjectKind, files: ProjectFiles, python: str, members: Sequence[str] = ()
) -> ProjectKind:
    """Return `kind` with a check that first reinstalls each package that has compiled extension modules.

    Its `prepare` also installs what those builds need. `python` is the command that starts the interpreter.
    """
    folders = [folder for folder in ("", *members) if _is_compiled(files.inside(folder))]
    if not (folders and kind.check):
        return kind
    steps = [kind.prepare]
    pip = "uv pip" if python.startswith("uv ") else f"{python} -m pip"
    if python.startswith(("pdm ", "hatch ")):
        steps.append(f"{python} -m ensurepip")
    # The check has no network, so the build's requirements must be in the environment.
    needed = dict.fromkeys(entry for folder in folders for entry in _build_requirements(files.inside(folder)))
    if any(entry.startswith("setuptools") for entry in needed):  # the one that comes with Python is old
        steps.append(f"{pip} install -q -U setuptools wheel")
    if further := [entry for entry in needed if entry not in ("setuptools", "wheel")]:
        steps.append(f"{pip} install -q {shlex.join(further)}")
    packages = " ".join(f"-e {shlex.quote(f'./{folder}'.rstrip('/'))}" for folder in folders)
    options = "--no-index --no-deps --no-build-isolation --force-reinstall"
    # Otherwise pip before 25.3 runs `setup.py develop`, which starts a second pip that downloads setuptools.
    if pip != "uv pip":
        options += " --use-pep517"
    build = f"{pip} install -q {options} {packages}"
    if python.endswith("/python"):  # backends start programs such as maturin and ninja by name
        build = f'PATH="$PWD/{python.removesuffix("/python")}:$PATH" {build}'
    return replace(kind, prepare=" && ".join(steps)).after(build)


def _is_compiled(files: ProjectFiles) -> bool:
    if any(_EXTENSIONS.search(files.text(name)) for name in ("pyproject.toml", *_BUILD_SCRIPTS)):
        return True
    is_built = files.has("setup.py") or bool(files.table("pyproject.toml", "build-system"))
    sources = (path for path in files.paths if not path.startswith(("test", "doc", "example")))
    return is_built and files.has(*_BUILD_SCRIPTS) and any(path.endswith(_SOURCES) for path in sources)


def _build_requirements(files: ProjectFiles) -> list[str]:
    system = files.table("pyproject.toml", "build-system")
    backend = str(system.get("build-backend", "")).partition(".")[0]
    listed = "".join(re.findall(r"(?s)\bsetup_requires\s*=\s*\[.*?(?<!\w)\]", files.text("setup.py")))
    older = [entry for _, entry in re.findall(r"""(["'])(\w.*?)\1""", listed)]
    return [*(strings(system.get("requires")) or ["setuptools"]), *older, *_ASKED_FOR.get(backend, ())]
