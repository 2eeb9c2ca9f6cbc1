"""Finds what a Python command in git's settings imports.

With `-m` or `-c`, Python looks for each module in the working directory first, where agents' files are.
"""

import re
import sys

_START = r"python[\d.]*['\"]?\s+(?:-[WX]\s*\S+\s+|-\w+\s+)*-[A-Za-z]*"
_MODULE = re.compile(rf"{_START}?m\s*([\w.]+)")
_INLINE = re.compile(rf"{_START}?c[\s'\"]")
_IMPORT = re.compile(r"\bfrom\s+([\w.]+)\s+import\b|\bimport\s+([\w., ]+)")


def searches_working_directory(command: str) -> bool:
    return bool(_MODULE.search(command) or _INLINE.search(command))


def imported_modules(command: str) -> list[str]:
    """Return the modules that a shell command has Python import, except those of the standard library."""
    modules = _MODULE.findall(command)
    if _INLINE.search(command):
        for package, listed in _IMPORT.findall(command):
            modules += re.findall(r"(?:^|,)\s*([\w.]+)", package or listed)
    return [module for module in modules if module.partition(".")[0] not in sys.stdlib_module_names]
