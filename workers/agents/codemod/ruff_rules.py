"""Applies ruff's fixes to source text, in a subprocess that sees no file."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.workers.agents.codemod.parsed_source import Rewrite
from codeconvoy.workers.machine.run_program import ProgramTimeout
from codeconvoy.workers.machine.run_ruff import CHECK_INPUT, RUFF_SECONDS, run_ruff_async


class _Fix(msgspec.Struct):
    applicability: str


class _Location(msgspec.Struct):
    row: int


class RuffFinding(msgspec.Struct, frozen=True):
    code: str | None
    """The code of the rule; None if the text can't be parsed."""
    message: str
    location: _Location
    fix: _Fix | None = None

    @property
    def rule(self) -> str:
        return self.code or "syntax-error"


async def _ruff(arguments: Sequence[str], content: bytes) -> bytes:
    """Lint a text, and return ruff's output.

    Raises:
        AgentError: it could not read the text (not retryable), or took too long (retryable).
    """
    try:
        done = await run_ruff_async(*CHECK_INPUT, *arguments, given=content)
    except ProgramTimeout:
        raise AgentError(f"ruff took more than {RUFF_SECONDS:g} s", retryable=True) from None
    if done.status not in (0, 1):  # 1: findings
        raise AgentError(f"ruff: {last_words(done.errors.strip(), 500)}")
    return done.stdout


async def findings(
    path: str, content: bytes, select: Collection[str], target_version: str
) -> tuple[RuffFinding, ...]:
    """Return ruff's findings in a text under these rules.

    Raises:
        AgentError: ruff could not be run on it.
    """
    arguments = ("--output-format", "json", *_selection(path, select, target_version))
    return decoding.from_json(await _ruff(arguments, content), type=tuple[RuffFinding, ...])


def _selection(path: str, select: Collection[str], target_version: str) -> tuple[str, ...]:
    # The file's name matters: an unused import in an __init__.py is a re-export.
    return (
        "--select",
        ",".join(sorted(select)),
        "--target-version",
        target_version,
        f"--stdin-filename={path}",
    )


@dataclass(frozen=True, slots=True)
class RuffRules:
    """The safe fixes of some of ruff's rules."""

    select: frozenset[str]
    """Codes or their beginnings: `UP`, `F401`."""
    target_version: str

    async def rewrite(self, path: str, content: bytes, rules: Collection[str] = ()) -> Rewrite:
        """Return the text with the safe fixes of these rules (all of them if none is named) applied.

        Raises:
            AgentError: ruff could not be run on it.
        """
        select = rules or self.select
        violations = await findings(path, content, select, self.target_version)
        done = Counter(
            violation.rule
            for violation in violations
            if violation.fix and violation.fix.applicability == "safe"
        )
        if not done:
            return Rewrite(content, {})
        return Rewrite(
            await _ruff(("--fix-only", *_selection(path, select, self.target_version)), content), done
        )
