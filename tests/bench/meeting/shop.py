"""The check of a small shop, and the edits of its agents. It runs as a script in a checkout.

    shop.py check SECONDS
    shop.py feature|line SECONDS NAME

Edits can be repeated: they then resolve conflicts, and renumber the migration. Nothing is ever installed.
"""

import hashlib
import re
import runpy
import sys
import time
from pathlib import Path

DEPENDENCIES = Path("dependencies.txt")
LOCK = Path("dependencies.lock")
ROUTES = Path("shop/urls.py")
MIGRATIONS = Path("shop/migrations")
CHANGELOG = Path("CHANGELOG.md")
LINE = Path("features.txt")
_MARKERS = re.compile(r"(?ms)^\|{7}.*?^={7}\n|^(?:<{7}|={7}|>{7})[^\n]*\n")


def lock(dependencies: str) -> str:
    """Return a lock file with a digest of its input, as Poetry and Composer write one."""
    pins = "".join(f"{name} 1.0\n" for name in sorted(dependencies.split()))
    return f"{pins}\ncontent-hash {hashlib.sha256(pins.encode()).hexdigest()}\n"


def list_first_files() -> dict[Path, str]:
    return {
        DEPENDENCIES: "web\n",
        LOCK: lock("web"),
        ROUTES: 'ROUTES = [\n    "/home",\n]\n',
        MIGRATIONS / "0001_initial.sql": "CREATE TABLE product (id INTEGER);\n",
        CHANGELOG: "# Changelog\n\n## Unreleased\n\n- Open the shop\n",
        LINE: "cart\n",
    }


def add_feature(name: str) -> None:
    _append(DEPENDENCIES, f"{name}\n")
    LOCK.write_text(lock(DEPENDENCIES.read_text()))
    _append(ROUTES, f'    "/{name}",\n', before="]\n")
    _append(CHANGELOG, f"- Add {name}\n")
    for own in MIGRATIONS.glob(f"*_{name}.sql"):
        own.unlink()
    number = max(_list_numbers()) + 1
    (MIGRATIONS / f"{number:04}_{name}.sql").write_text(f"CREATE TABLE {name} (id INTEGER);\n")


def add_to_line(name: str) -> None:
    LINE.write_text(" ".join(sorted({*_keep_both_sides(LINE).split(), name})) + "\n")


def check() -> None:
    numbers = _list_numbers()
    assert len(numbers) == len(set(numbers)), "two migrations have the same number"
    assert LOCK.read_text() == lock(DEPENDENCIES.read_text()), "the lock file is out of date"
    assert len(runpy.run_path(str(ROUTES))["ROUTES"]) == len(numbers), "a feature lacks a route or a table"
    assert len(LINE.read_text().splitlines()) == 1, "the features are not on one line"
    assert not _MARKERS.search(CHANGELOG.read_text()), "the changelog has a conflict"


def _keep_both_sides(path: Path) -> str:
    return _MARKERS.sub("", path.read_text())


def _append(path: Path, line: str, before: str = "") -> None:
    text = _keep_both_sides(path)
    if line not in text:
        text = text.removesuffix(before) + line + before
    path.write_text(text)


def _list_numbers() -> list[int]:
    return [int(path.name[:4]) for path in MIGRATIONS.iterdir()]


if __name__ == "__main__":
    action, seconds, *names = sys.argv[1:]
    {"check": check, "feature": add_feature, "line": add_to_line}[action](*names)
    time.sleep(float(seconds))
