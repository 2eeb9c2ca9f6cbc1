"""Classifies a path by its part in installing and building a project."""

import posixpath
import re

from codeconvoy.schemas.events import Entry

_MANIFEST = re.compile(
    r"pyproject\.toml|setup\.(?:py|cfg)|tox\.ini|Pipfile|Gemfile|environment\.ya?ml|go\.(?:mod|work)"
    r"|.*(?:requirements|constraints).*\.(?:txt|in)|(?:package|composer)\.json|Cargo\.toml|.*\.lock"
)
_BUILD_FILE = re.compile(
    r"CMakeLists\.txt|.*\.cmake|meson\.build|binding\.gyp|configure(?:\.ac)?|pom\.xml|.*\.gradle(?:\.kts)?"
)
_INSTALL_SCRIPT = re.compile(r"\..*|(?:\w+_)?build\.(?:py|rs)|sitecustomize\.py|.*\.config\.[cm]?[jt]s")
_DOCUMENT = re.compile(
    r".*\.(?:md|markdown|rst|adoc)"
    r"|(?:readme|changes|changelog|history|news|licen[cs]e|copying|notice|authors)(?:-\w+)?(?:\.txt)?",
    re.IGNORECASE,
)
_SOURCE = re.compile(
    r".*\.(?:pyi?|[cm]?[jt]sx?|vue|svelte|astro|go|rs|java|kt|scala|groovy|clj|[ch](?:c|h|pp|xx)?|cs|swift"
    r"|rb|php|exs?|lua|dart|sql|html?|jinja2?|j2|s?css|less|mdx|snap|csv|po|svg|png|jpe?g|gif|webp|ico)"
)
_DATA = re.compile(r"[^.].*\.(?:txt|jsonl?|ya?ml|xml|tsv|log|sh|proto|graphql|tf)")
_OF_INSTALLER = re.compile(r"lock|workspace|shrinkwrap|package|modules|version|lerna|deno", re.IGNORECASE)
_TEST_OR_DOCS_FOLDER = re.compile(r"(?:^|/)(?:tests?|__tests__|spec|testdata|fixtures|docs?|\.github)/")


def is_manifest(path: str) -> bool:
    """Return whether a package manager reads this file to find the dependencies."""
    folder, name = posixpath.split(path)
    return bool(_MANIFEST.fullmatch(name)) or posixpath.basename(folder) == "requirements"


def is_build_file(path: str) -> bool:
    """Return whether this file describes a build that may select its sources by their names."""
    return bool(_BUILD_FILE.fullmatch(posixpath.basename(path)))


def is_document(path: str) -> bool:
    """Return whether this file is prose, such as a README."""
    return bool(_DOCUMENT.fullmatch(posixpath.basename(path)))


def is_ordinary(path: str) -> bool:
    """Return whether this is a source file, a document or test data: no installer probes for its name."""
    name = posixpath.basename(path)
    if is_manifest(path) or is_build_file(path) or _INSTALL_SCRIPT.fullmatch(name):
        return False
    return bool(_SOURCE.fullmatch(name) or _DOCUMENT.fullmatch(name) or _TEST_OR_DOCS_FOLDER.search(path))


def is_plain_data(path: str) -> bool:
    """Return whether a file is data or a script that a project's code may look for, but no installer does."""
    name = posixpath.basename(path)
    is_special = is_manifest(path) or is_build_file(path) or _OF_INSTALLER.search(name)
    return bool(_DATA.fullmatch(name)) and not is_special


def may_be_probed(path: str, entry: Entry) -> bool:
    """Select the files of a table that are not ordinary."""
    return not is_ordinary(path)
