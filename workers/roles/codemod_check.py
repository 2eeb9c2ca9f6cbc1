"""Checks whether the provider `codemod` can do a role.

The installed ruff validates rule codes and Python versions, since a fixed list would be outdated by its next
release. Each result is cached in the process.
"""

import re
from collections.abc import Mapping
from functools import lru_cache

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.agents.codemod.agents import DEFAULT_TARGET
from codeconvoy.workers.machine.run_ruff import CHECK_INPUT, run_ruff

REFUSED = 2
"""Ruff's exit status for arguments that it does not take."""
_KINDS: Mapping[str, tuple[RoleKind, ...]] = {
    "ruff": (RoleKind.EDIT,),
    "libcst": (RoleKind.EDIT,),
    "reviewer": (RoleKind.REVIEW,),
    "tester": (RoleKind.TEST,),
}
"""The kinds of roles that each family of rule sets can serve."""
_RULE_SETS = {
    RoleKind.EDIT: "ruff:CODES (ruff:UP,I) or libcst:tidy",
    RoleKind.REVIEW: "reviewer",
    RoleKind.TEST: "tester",
}


class _Category(msgspec.Struct):
    prefix: str


class _Linter(msgspec.Struct):
    """An entry of `ruff linter`. If its prefix is empty, each of its categories has one."""

    prefix: str
    categories: tuple[_Category, ...] = ()


def check_codemod(role: Role) -> None:
    """Check that a role's rule set suits its kind, and that ruff knows its codes and its version.

    Raises:
        BadInput: the rule set does not suit the role, ruff rejects it, or ruff can't be run.
    """
    field = f"roles.{role.name}.options"
    rules = role.options.get("rules", "")
    family, _, codes = rules.partition(":")
    if role.kind not in _KINDS.get(family, ()):
        known = _RULE_SETS.get(role.kind)
        if known:
            remedy = f"For this kind use {known}"
        else:
            remedy = "Use another provider: codemod has no rules for this kind of role"
        raise BadInput(
            f"{field}.rules", f"{rules!r} can't do the tasks of a role of kind {role.kind}", remedy
        )
    try:
        target = role.options.get("target_version", DEFAULT_TARGET)
        _check_target(f"{field}.target_version", target)
        if family == "ruff":
            _check_codes(f"{field}.rules", codes, target)
    except OSError as error:
        reason = f"ruff can't be run to check the options: {error}"
        remedy = "Check that `ruff --version` works in the environment of this process"
        raise BadInput(f"roles.{role.name}.provider", reason, remedy) from error


def _check_target(field: str, target: str) -> None:
    refusal = _refusal("F401", target)
    if refusal:
        known = re.search(r"\[possible values: ([^\]]+)\]", refusal)
        remedy = f"Use one of: {known[1]}" if known else f"Write it as ruff does, such as {DEFAULT_TARGET}"
        raise BadInput(field, f"{target!r} is not a Python version that ruff knows", remedy)


def _check_codes(field: str, codes: str, target: str) -> None:
    # A code that begins with a dash would be an argument of its own.
    odd = [code for code in codes.split(",") if not re.fullmatch(r"\w[\w-]*", code)]
    if odd:
        reason = f"{odd[0]!r} is not a rule code"
        raise BadInput(field, reason, "Separate codes by commas, without spaces: ruff:UP,I")
    refusal = _refusal(codes, target)
    if refusal:
        cause = (
            refusal.splitlines()[-1].strip().removeprefix("Cause: ").partition(" in `select`")[0].rstrip(".")
        )
        remedy = f"Use codes of ruff's rules, or what they begin with: {', '.join(('ALL', *_prefixes()))}"
        raise BadInput(field, f"ruff does not accept {codes!r}: {cause}", remedy)


@lru_cache(maxsize=1_000)
def _refusal(select: str, target: str) -> str:
    """Return ruff's error for these arguments on an empty text; empty if it accepts them.

    Raises:
        OSError: ruff can't be started, has timed out, or was killed.
    """
    done = run_ruff(*CHECK_INPUT, "--select", select, "--target-version", target)
    done.check((0, 1, REFUSED))  # 1: findings, such as a missing docstring
    if done.status == REFUSED:
        return done.errors.strip() or "it gives no reason"
    return ""


def _prefixes() -> list[str]:
    """Return the prefixes of ruff's rule codes, for a remedy; none if its list can't be read."""
    listed = run_ruff("linter", "--output-format", "json").check().stdout
    try:
        linters = decoding.from_json(listed, type=tuple[_Linter, ...])
    except msgspec.MsgspecError:
        return []
    groups = (
        (linter.prefix,) if linter.prefix else (part.prefix for part in linter.categories)
        for linter in linters
    )
    return sorted(prefix for prefixes in groups for prefix in prefixes)
