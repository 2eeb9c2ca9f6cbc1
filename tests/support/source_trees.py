"""The product's source as syntax trees, for the tests of its conventions."""

import ast
import functools
from pathlib import Path

from tests.support.pages import ROOT


@functools.cache
def parse_source() -> dict[Path, ast.Module]:
    """Return the tree of each module, by its path in the repository. Parsing all takes over a second."""
    paths = [path for name in ("schemas", "workers", "orchestrator") for path in (ROOT / name).rglob("*.py")]
    return {path.relative_to(ROOT): ast.parse(path.read_text()) for path in paths}
