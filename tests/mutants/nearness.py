"""Guesses which test files are about a source file, since measuring all of them would take an hour."""

import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from tests.mutants.targets import name_module

_NEAREST = 6
_IMPORT = re.compile(r"^ *(?:from|import) ((?:codeconvoy|tests)\S*)(?: import (\([^)]*|.*))?", re.MULTILINE)


def find_importers(paths: Iterable[str]) -> dict[str, set[str]]:
    """Return the files that import each module."""
    importers = defaultdict(set)
    for path in paths:
        for module, names in _IMPORT.findall(Path(path).read_text(errors="replace")):
            for imported in (module, *(f"{module}.{name}" for name in re.findall(r"\w+", names))):
                importers[imported].add(path)
    return importers


def find_near_tests(source: str, test_files: list[str], importers: dict[str, set[str]]) -> list[str]:
    """Return the test files with the fewest imports between them and a source, and the most similar paths.

    The other tests of its folder follow, and then the simulations that import it.
    """
    distances = {source: 0}
    queue = [source]
    for path in queue:
        for importer in importers.get(name_module(path), ()):
            if importer not in distances:
                distances[importer] = distances[path] + 1
                queue.append(importer)
    ranked = sorted(
        (path for path in test_files if path in distances),
        key=lambda path: distances[path] - 1.5 * len(_find_stems(path) & _find_stems(source)),
    )
    beside = [path for path in ranked if _is_beside(path, source)]
    simulations = [path for path in ranked if path.startswith("tests/simulation/")]
    return list(dict.fromkeys(ranked[:_NEAREST] + beside + simulations))


def _find_stems(path: str) -> set[str]:
    return {word[:5] for word in re.findall("[a-z]+", path.partition("/")[2])}


def _is_beside(test_file: str, source: str) -> bool:
    folders = Path(test_file).parts[2:-1]
    return len(folders) > 1 and Path(source).parts[: len(folders)] == folders
