"""Extends a job's `protect` to the files that protected links lead to."""

import posixpath
from collections.abc import Mapping, Sequence

from codeconvoy.schemas.globs import literal_glob, matches, may_match_below

MAX_HOPS = 40
"""Links in a row that Linux follows."""


def linked_globs(protect: Sequence[str], links: Mapping[str, str]) -> tuple[str, ...]:
    """Return the further globs that keep what is read at the protected paths as it is.

    `links` maps each symbolic link of the repository to its target.
    """
    targets, passed, latest = dict[str, None](), dict[str, None](), protect
    for _ in range(MAX_HOPS):
        reached = []
        for link, target in links.items():
            path = posixpath.normpath(posixpath.join(posixpath.dirname(link), target))
            if path.partition("/")[0] in ("", ".", ".."):
                continue
            for glob in latest:
                if matches([glob], link):
                    reached.append(literal_glob(path))
                elif may_match_below([glob], link):
                    passed[literal_glob(link)] = None
                    below = glob.strip("/").split("/")[link.count("/") + 1 :]
                    reached.append("/".join((literal_glob(path), *below)))
        if not (latest := [glob for glob in dict.fromkeys(reached) if glob not in targets]):
            break
        targets |= dict.fromkeys(latest)
    return tuple(targets | passed)
