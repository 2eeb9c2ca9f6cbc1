"""Lets modules that have moved be imported by their old names. To move a module, add a row to `MOVED`."""

import sys
import warnings
from collections.abc import Mapping
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

_PACKAGE = "codeconvoy."
MOVED: Mapping[str, tuple[str, ...]] = {
    "orchestrator.connection": ("orchestrator.fleet.connection",),
    "orchestrator.job_file": ("orchestrator.jobs.job_file",),
    "orchestrator.settings": ("orchestrator.fleet.settings",),
    "orchestrator.submit": ("orchestrator.jobs.submit",),
    "workers.roles.agents": ("workers.roles.factory",),
    "workers.roles.role": ("schemas.roles", "workers.agents.contract", "workers.agents.old_contract"),
    "workers.roles.validators": ("workers.agents.validators",),
}
"""The modules that hold the names of each old one now. A package that has moved needs a row, too."""


class _MovedModules:
    """The finder and loader of the old names. Python asks it last, so other imports do not pay for it."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(_PACKAGE) or name.removeprefix(_PACKAGE) not in MOVED:
            return None
        # Inheriting from importlib.abc.Loader would slow down each start of `convoy merge`.
        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        successors = [_PACKAGE + name for name in MOVED[module.__name__.removeprefix(_PACKAGE)]]
        message = f"{module.__name__} is deprecated. Its names are now in {', '.join(successors)}"
        warnings.warn(message, DeprecationWarning, stacklevel=2)
        for successor in reversed(successors):
            names = vars(import_module(successor))
            vars(module).update({name: value for name, value in names.items() if not name.startswith("_")})


_FINDER = _MovedModules()


def find_moved_modules() -> None:
    """Add the old names to Python's import system. Each top-level package calls this."""
    if _FINDER not in sys.meta_path:
        sys.meta_path.append(_FINDER)
