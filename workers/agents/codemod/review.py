"""Reviews a change by rules: names that it removed, imports and signatures that it broke.

Not every lint finding justifies a rejection: an import that has become unused only gets a comment.
"""

import ast
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from codeconvoy.workers.agents.codemod.parsed_source import Unparsable, is_empty, is_python, parse
from codeconvoy.workers.agents.codemod.public_names import Kind, PublicName, surface
from codeconvoy.workers.agents.codemod.ruff_rules import RuffFinding, RuffRules, findings

_LINT = frozenset({"E9", "F"})
_UNTIDY = frozenset({"F401", "F541", "F841", "F842"})
"""Unused imports and variables, f-strings without a placeholder: they change nothing that runs."""
MAX_COMMENTS = 50


@dataclass(frozen=True, slots=True)
class Regression:
    """One thing that a change made worse."""

    rule: str
    """A code of ruff's, or one of: unparsable, emptied, deleted, lost, signature."""
    message: str
    line: int
    """The line number, from 1: in the new text, or for a lost name in the old one. 0: the whole file."""
    blocking: bool = True

    def comment(self, path: str) -> str:
        return f"{path}:{self.line}: {self.message} [{self.rule}]"


async def problems(
    path: str, before: bytes | None, after: bytes | None, target_version: str
) -> tuple[Regression, ...]:
    """Return up to 50 regressions between two versions of a file. None stands for an absent file.

    `path` is only matched by lint rules, and is not read. `target_version` is written as for ruff.

    Raises:
        AgentError: the linter could not be run.
    """
    if after is None:
        if before is not None:
            return (Regression("deleted", "the file was deleted", 0),)
        return ()
    if before and before.strip() and not after.strip():
        return (Regression("emptied", "nothing of the file is left", 0),)
    if not is_python(path):
        return ()
    new = parse(after)
    old = parse(before or b"")
    if isinstance(new, Unparsable):
        # A file that did not parse before (Python 2, a template) is not broken by this change.
        broken = not isinstance(old, Unparsable)
        if broken:
            return (Regression("unparsable", f"does not parse: {new.reason}", new.line),)
        return ()
    new_findings = await _new_findings(path, before or b"", after, target_version)
    if not isinstance(old, Unparsable):
        if is_empty(new) and not is_empty(old):
            return (Regression("emptied", "no statement of the file is left", 0),)
        new_findings = [*_lost(path, old, new), *new_findings]
    return tuple(new_findings[:MAX_COMMENTS])


async def _new_findings(path: str, before: bytes, after: bytes, target_version: str) -> list[Regression]:
    """Return the lint findings that the old text did not have as often."""
    # `{"a": 1, u"a": 2}` holds a key twice however it is spelled: ruff sees it without the prefix.
    plain = await RuffRules(frozenset({"UP025"}), target_version).rewrite(path, before)
    had = Counter(_same(finding) for finding in await findings(path, plain.content, _LINT, target_version))
    new = []
    for finding in await findings(path, after, _LINT, target_version):
        if had[_same(finding)] > 0:
            had[_same(finding)] -= 1
        else:
            blocking = finding.rule not in _UNTIDY
            new.append(Regression(finding.rule, finding.message, finding.location.row, blocking))
    return new


def _same(finding: RuffFinding) -> tuple[str, str]:
    """Return the key under which two findings are equal. It ignores line numbers, also those in messages."""
    return finding.rule, finding.message.split(" from line ")[0]


def _lost(path: str, old: ast.Module, new: ast.Module) -> Iterator[Regression]:
    was = surface(old)
    now = surface(new)
    public = was.public(path)
    yield from _lost_members("", public, now.names)
    if was.exported is not None and now.exported is not None:
        for name in was.exported:
            is_reported = name in public and name not in now.names  # as missing from __all__
            if name not in now.exported and not is_reported:
                yield Regression("lost", f"{name} is not in __all__ any more", 0)


def _lost_members(
    owner: str, was: Mapping[str, PublicName], now: Mapping[str, PublicName]
) -> Iterator[Regression]:
    for name, old in was.items():
        new = now.get(name)
        if new is None:
            yield Regression("lost", f"public {old.kind} {owner}{name} is gone", old.line)
        elif old.signature and new.signature and old.signature != new.signature:
            message = f"signature of {owner}{name} was {old.signature}, is {new.signature}"
            yield Regression("signature", message, new.line)
        elif old.kind is Kind.CLASS and new.kind is Kind.CLASS and (old.bases == new.bases):
            yield from _lost_members(f"{owner}{name}.", _methods(old), new.members)


def _methods(definition: PublicName) -> Mapping[str, PublicName]:
    return {
        name: member
        for name, member in definition.members.items()
        if (not name.startswith("_") or name == "__init__")
    }
