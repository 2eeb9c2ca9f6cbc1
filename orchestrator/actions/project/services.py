"""Finds the servers that a project's CI or compose files name, and proposes ready-made services for them."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import yaml

from codeconvoy.schemas.parts.services import Services, ServiceSpec
from codeconvoy.schemas.text.file_limits import MAX_JOB_BYTES, check_size, parse_limited
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.sandbox.services.ready_made import (
    POSTGRES_PREFIX,
    SCHEMES,
    VARIABLE,
    service_problems,
)

_CI = re.compile(
    r"(?:\.github/workflows/[^/]+|\.gitlab-ci|\.circleci/config|\.travis|bitbucket-pipelines)\.ya?ml"
)
_COMPOSE = re.compile(r"(?:(?:\.devcontainer|\.?docker|dev|tests?)/)?(?:docker-)?compose[\w.-]*\.ya?ml")
_IMAGE = re.compile(r"(?:.*/)?([\w.-]+)([:@].*)?")
_OTHER_SERVERS = re.compile(
    r"mysql|mariadb|mongo(?:db)?|rabbitmq|memcached|elasticsearch|(?:cp-)?kafka|minio"
)
_MYSQL = frozenset(("mysql", "mariadb"))
_BLOCKS = ("env", "environment", "variables")
_REFERENCE = re.compile(r"\$\{(\w+)(?::?-([^}]*))?\}|\$(\w+)|\$\{\{ *env\.(\w+) *\}\}")
_MAPPED_PORT = re.compile(r"\$\{\{ *job\.services\.[\w-]+\.ports\W+(\d+)\W* *\}\}")
_URL_HOST = re.compile(r"(://(?:[^/]*@)?)([^:/?]*)")
_LOCAL = ("localhost", "127.0.0.1", "0.0.0.0")


@dataclass(frozen=True, slots=True)
class _Preset:
    """How a ready-made service appears in such files."""

    images: re.Pattern[str]
    """Matches the names of its images, and of the GitHub actions that start it."""
    variables: re.Pattern[str]
    """Matches the names of the variables by which projects reach it."""
    port: str
    port_variable: str


_PRESETS: Mapping[str, _Preset] = {
    "postgres": _Preset(
        re.compile(r"(?:actions?-)?(?:setup-)?(?:postgres(?:ql)?|postgis|pgvector|timescaledb)(?:-action)?"),
        re.compile(
            rf"{POSTGRES_PREFIX}(?:HOST(?:NAME)?|SERVER|PORT|USER(?:NAME)?|PASS(?:WORD)?|NAME|DB|DATABASE)"
        ),
        "5432",
        "PGPORT",
    ),
    "redis": _Preset(
        re.compile(r"(?:actions?-)?(?:setup-)?(?:redis|valkey)(?:-stack)?(?:-server|-github-action)?"),
        re.compile(r"\w*REDIS_(?:HOST|PORT|ADDR(?:ESS)?|PASSWORD|DB)"),
        "6379",
        "REDIS_PORT",
    ),
}


@dataclass(frozen=True, slots=True)
class _Container:
    """A server that a file names."""

    image: str
    """The image's name, without registry and tag."""
    host: str
    """The name by which other containers reach it."""
    settings: Mapping[str, Any]
    scope: Mapping[str, Any]
    """The CI job, or the whole compose file, that it belongs to."""
    tag: str
    """The rest of the image's name, such as `:16-alpine`."""


def detect_services(files: ProjectFiles, directory: str = "") -> tuple[dict[str, ServiceSpec], list[str]]:
    """Return the proposed services, and notes for the user. CI comes first, since it runs the tests.

    Args:
        files: those of the whole repository.
        directory: the project's folder, whose compose files count as well as those at the top.
    """
    services: dict[str, ServiceSpec] = {}
    notes: dict[str, str] = {}
    for path in _paths(files, directory):
        document = _parse(files.text(path))
        for container in _containers(document):
            name = next(
                (name for name, preset in _PRESETS.items() if preset.images.fullmatch(container.image)), ""
            )
            if name and name not in services:
                service = ServiceSpec(variables=_variables(name, container, document))
                services[name] = ServiceSpec() if any(service_problems({name: service})) else service
                notes[name] = f"Detected: the service {name}, in {path}"
            elif _OTHER_SERVERS.fullmatch(container.image):
                note = f"Also found, and not set up: {container.image}, in {path}. If the tests need it, add "
                note += f"[services.{container.image}]"
                if any(service_problems({container.image: ServiceSpec()})):
                    note += " with `start` and `ready`"
                notes.setdefault(container.image, note)
    return services, list(notes.values())


def find_service_image(files: ProjectFiles, preset: str) -> str:
    """Return the image, with its tag, from which a service was detected; empty if there is none."""
    for path in _paths(files, ""):
        for container in _containers(_parse(files.text(path))):
            if _PRESETS[preset].images.fullmatch(container.image):
                return container.image + container.tag.partition("@")[0]
    return ""


def lacks_mysql(files: ProjectFiles, directory: str, services: Services) -> bool:
    """Return whether the project's CI starts MySQL or MariaDB, while `services` has neither.

    Only the CI files count that are in `directory`, or that mention it.
    """
    if any(_MYSQL & {name, service.preset} for name, service in services.items()):
        return False
    paths = (path for path in files.paths if _CI.fullmatch(path.removeprefix(f"{directory}/")))
    documents = (_parse(files.text(path)) for path in paths if directory in path + files.text(path))
    return any(container.image in _MYSQL for document in documents for container in _containers(document))


def _paths(files: ProjectFiles, directory: str) -> list[str]:
    """Return the files that may name services, the likeliest first."""
    ci = [path for path in files.paths if _CI.fullmatch(path)]
    compose = [path for path in files.paths if _COMPOSE.fullmatch(path.removeprefix(f"{directory}/"))]
    return [
        path for paths in (ci, compose) for path in sorted(paths, key=lambda p: ("test" not in p, len(p), p))
    ]


def _parse(text: str) -> Mapping[str, Any]:
    """Parse YAML with any tags, and with texts for all values. A broken file names nothing."""
    with suppress(yaml.YAMLError, ValueError):
        check_size(text.encode(), MAX_JOB_BYTES)
        if isinstance(document := parse_limited(partial(yaml.load, Loader=yaml.BaseLoader), text), dict):
            return document
    return {}


def _mappings(root: object) -> Iterator[Mapping[str, Any]]:
    """Yield each mapping of a document once, in the order of its text, however many aliases name it."""
    waiting = [root]
    seen = set()
    while waiting:
        if isinstance(node := waiting.pop(), dict | list) and id(node) not in seen:
            seen.add(id(node))
            if isinstance(node, dict):
                yield node
            waiting += reversed(node.values() if isinstance(node, dict) else node)


def _containers(document: Mapping[str, Any]) -> Iterator[_Container]:
    """Yield the entries of `services`, of CircleCI's `docker`, and the actions among GitHub's `steps`."""
    for scope in _mappings(document):
        for group in (scope.get("services"), scope.get("docker"), scope.get("steps")):
            listed = [("", entry) for entry in group] if isinstance(group, list) else []
            for host, entry in group.items() if isinstance(group, dict) else listed:
                settings = entry if isinstance(entry, dict) else {"image": entry}
                named = "uses" if group is scope.get("steps") else "name"
                image = settings.get("image") or settings.get(named) or host
                if isinstance(image, str) and (match := _IMAGE.fullmatch(image.partition("${")[0])):
                    yield _Container(
                        match[1],
                        str(settings.get("alias") or host or match[1]),
                        settings,
                        scope,
                        match[2] or "",
                    )


def _variables(name: str, container: _Container, document: Mapping[str, Any]) -> dict[str, str]:
    """Return the variables by which the tests reach a server, with the loopback for its host."""
    preset = _PRESETS[name]
    hosts = (container.host, *_LOCAL)
    known = _environment(document)
    for part in (*_mappings(container.scope), container.settings):
        known |= _environment(part)
    variables = {}
    is_by_name = False
    for variable, text in known.items():
        value = _expand(text, known)
        if "$" in value or not value or not VARIABLE.fullmatch(variable):  # a secret, or known only in CI
            continue
        if SCHEMES[name].match(value) and (url := _URL_HOST.search(value)):
            if url[2] in hosts:  # any other host is a real server
                variables[variable] = _URL_HOST.sub(r"\1localhost", value, 1)
        elif preset.variables.fullmatch(variable):
            host, colon, port = value.partition(":")
            is_host = bool(re.search(r"(?:HOST(?:NAME)?|SERVER|ADDR(?:ESS)?)$", variable))
            is_by_name = is_by_name or (is_host and host == container.host)
            variables[variable] = f"localhost{colon}{port}" if is_host else value
    ports = [
        str(mapping).partition("/")[0].split(":") for mapping in _as_list(container.settings.get("ports"))
    ]
    published = next(
        (mapping[-2] for mapping in ports if len(mapping) > 1 and mapping[-1] == preset.port), preset.port
    )
    has_url = any(map(SCHEMES[name].match, variables.values()))
    if published.isdecimal() and published != preset.port and not (has_url or is_by_name):
        variables.setdefault(preset.port_variable, published)
    return variables


def _environment(part: Mapping[str, Any]) -> dict[str, str]:
    """Return the variables that one mapping sets, in a mapping or as a list of NAME=value."""
    variables: dict[str, str] = {}
    for block in map(part.get, _BLOCKS):
        for mapping in _mappings(block):  # those of a merge key, too
            variables |= {name: value for name, value in mapping.items() if isinstance(value, str)}
        variables |= (line.partition("=")[::2] for line in _as_list(block) if isinstance(line, str))
    return variables


def _expand(value: str, known: Mapping[str, str]) -> str:
    """Replace references to other variables by their values, or else by their defaults."""

    def replacement(match: re.Match[str]) -> str:
        other = known.get(match[1] or match[3] or match[4], "$")
        if "$" not in other:
            return other
        if match[2] is None:
            return match[0]
        return match[2]

    return _REFERENCE.sub(replacement, _MAPPED_PORT.sub(r"\1", value))


def _as_list(value: object) -> list[object]:
    if isinstance(value, list):
        return value
    return []
