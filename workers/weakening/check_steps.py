"""Reads the named steps that a check may start: the scripts of a `package.json`, and a Makefile's targets.

Nothing is interpreted. A word may only look like a call, and a name in a variable is not seen.
"""

import json
import re
from collections.abc import Collection
from fnmatch import fnmatchcase

_RULE = re.compile(r"(?m)^([\w -]+?) *:(?!=)(.*)((?:\n+\t.*)*)")
_RECIPE_PREFIX = re.compile(r"(?m)^\t[@+-]*")
_HOOK = re.compile(r"^(?:pre|post)")
_INSTALL_HOOKS = ("install", "prepare", "prepublish", "dependencies")


def read_scripts(manifest: bytes | None) -> dict[str, str]:
    """Return the scripts of a `package.json`; none if it is absent or invalid."""
    try:
        return {name: str(line) for name, line in json.loads(manifest or b"")["scripts"].items()}
    except ValueError, RecursionError, KeyError, TypeError, AttributeError:
        return {}


def read_rules(makefile: bytes | None) -> dict[str, str]:
    """Map each target of a Makefile to a text with its prerequisites, followed by its recipe."""
    rules = dict[str, str]()
    for targets, prerequisites, recipe in _RULE.findall(as_commands(makefile)):
        for target in targets.split():
            rules[target] = f"{rules.get(target, '')}\n: {prerequisites}{_RECIPE_PREFIX.sub('', recipe)}"
    return rules


def as_commands(script: bytes | None) -> str:
    """Return a script without comments, and with one line for each command."""
    text = (script or b"").decode(errors="replace").replace("\r\n", "\n")
    return re.sub(r"(?m)^[ \t]*#.*", "", text).replace("\\\n", " ")


def is_called(name: str, words: Collection[str]) -> bool:
    """Return whether the `words` of some commands may start the `package.json` script `name`.

    A word may be its name, or a glob such as `test:*`. The word `test` also starts `pretest` and `posttest`.
    """
    names = (name, _HOOK.sub("", name))
    return any(fnmatchcase(one, word) for one in names for word in words)


def find_words(commands: str) -> set[str]:
    return set(re.findall(r"\w[\w:.*-]*", commands))


def only_adds_scripts(commands: str, before: bytes | None, after: bytes | None) -> bool:
    """Return whether an edit of a `package.json` leaves its scripts as they are, or only adds unused ones.

    A new script is unused if neither the old scripts nor the check's `commands` may start it.
    """
    old, new = read_scripts(before), read_scripts(after)
    words = {*find_words("\n".join((commands, *old.values()))), *old, *_INSTALL_HOOKS}
    added = new.keys() - old.keys()
    return bool(old) and old.items() <= new.items() and not any(is_called(name, words) for name in added)
