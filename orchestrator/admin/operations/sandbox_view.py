"""Lists what a sandbox sees of this machine, for `convoy doctor`."""

from collections.abc import Iterable, Iterator
from itertools import groupby
from os.path import basename, dirname

from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, good
from codeconvoy.workers.isolation.sandbox.bubblewrap import system_files
from codeconvoy.workers.isolation.sandbox.host_view import interpreter_directories
from codeconvoy.workers.isolation.toolchains.programs import outermost
from codeconvoy.workers.isolation.toolchains.toolchains import Toolchains


def describe_view(toolchains: Toolchains) -> Iterator[Finding]:
    """Yield one finding for each kind of thing that sandboxes get, without values or logins."""
    web = toolchains.web
    paths = outermost((*system_files(), *interpreter_directories(), *toolchains.paths))
    lists = {
        "PATH": toolchains.environment("~agent")["PATH"].split(":"),
        "read-only": ["/usr", *_by_folder(paths)],
        "shown empty": toolchains.hidden,
        "copied into checkouts, where agents can read them": [
            f"{file.source} as {file.name}" if file.name else file.source for file in toolchains.shared_files
        ],
        "variables": sorted(toolchains.variables),
        "settings, without logins": [f"~/{path}" for path in toolchains.settings_files],
        "mirrors": [
            f"{mirror} (the worker adds its login)" if mirror.authorization else str(mirror)
            for mirror in web.mirrors
        ],
        "proxies": [
            f"{url.rpartition('@')[2]} for {scheme}" for scheme, url in web.proxies.items() if scheme != "no"
        ],
        "certificates": web.certificates,
    }
    for title, entries in lists.items():
        if entries:
            yield good("toolchains", f"{title}: {', '.join(entries)}")
    for cause, remedy in toolchains.problems:
        yield Finding("toolchains", Grade.NOTE, cause, remedy)


def _by_folder(paths: Iterable[str]) -> Iterator[str]:
    """Write the paths of one folder as a shell would: `/opt/jdk/{bin,lib}`."""
    for folder, group in groupby(sorted(paths, key=dirname), key=dirname):
        first, *others = group
        yield f"{folder.rstrip('/')}/{{{','.join(map(basename, (first, *others)))}}}" if others else first
