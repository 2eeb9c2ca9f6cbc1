"""Reads a GitHub branch's protection and rulesets: its required checks, approvals and merge methods.

Rules that the token may not read are left out.
"""

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

import msgspec

from codeconvoy.schemas.pull_request.retest import names_status
from codeconvoy.workers.forge.api import ForgeApi, ForgeRefusal, skipping
from codeconvoy.workers.forge.merge_rules import MergeRules
from codeconvoy.workers.forge.protocol import ForgeCheck

RULE_FRAGMENTS = """
fragment settings on Repository {
  viewerPermission viewerDefaultMergeMethod mergeCommitAllowed squashMergeAllowed rebaseMergeAllowed
}
fragment protection on Ref {
  refUpdateRule { viewerCanPush requiresLinearHistory requiresSignatures requiresConversationResolution }
}"""
_METHODS = {"squash": "squashMergeAllowed", "merge": "mergeCommitAllowed", "rebase": "rebaseMergeAllowed"}
_NEVER_BLOCKING = ("creation", "deletion", "non_fast_forward", "copilot_code_review")


class _RequiredStatuses(msgspec.Struct, frozen=True):
    enforcement_level: str = ""
    contexts: tuple[str, ...] = ()


class _Switch(msgspec.Struct, frozen=True):
    enabled: bool = False


class _Protection(msgspec.Struct, frozen=True):
    required_status_checks: _RequiredStatuses | None = None
    required_linear_history: _Switch = _Switch()
    required_signatures: _Switch = _Switch()
    required_conversation_resolution: _Switch = _Switch()


class _Branch(msgspec.Struct):
    protection: _Protection = _Protection()


class _RequiredCheck(msgspec.Struct):
    context: str


class _RequiredWorkflow(msgspec.Struct):
    path: str

    def name_jobs(self, checks: Sequence[ForgeCheck]) -> list[str]:
        """Return the names of the checks that come from this required workflow, unless they may fail.

        If the workflow has not run yet, return `workflow PATH`, which then counts as a missing check.
        """
        # The path of a run may be `OWNER/REPOSITORY/PATH@REF`.
        jobs = [check for check in checks if check.workflow_file.partition("@")[0].endswith(self.path)]
        if not jobs:
            return [f"workflow {self.path}"]
        return [job.name for job in jobs if not job.may_fail]


class _Parameters(msgspec.Struct, frozen=True):
    required_status_checks: tuple[_RequiredCheck, ...] = ()
    required_approving_review_count: int = 0
    allowed_merge_methods: tuple[str, ...] = ()
    required_review_thread_resolution: bool = False
    workflows: tuple[_RequiredWorkflow, ...] = ()


class _Rule(msgspec.Struct):
    type: str = ""
    parameters: _Parameters | None = None

    @property
    def demands(self) -> _Parameters:
        if self.type == "required_linear_history":
            return _Parameters(allowed_merge_methods=("squash", "rebase"))
        return self.parameters or _Parameters()


class GitHubRules:
    """The branch protection and the rulesets of one repository."""

    def __init__(self, api: ForgeApi, path: str) -> None:
        self._api = api
        self._path = path
        self._last_read: dict[str, Sequence[_Rule]] = {}
        """The rules of each branch, which `required_checks` hands to the rest of the same look."""

    async def required_checks(self, base: str, checks: Sequence[ForgeCheck], skipped: list[str]) -> list[str]:
        names = set[str]()
        with skipping(f"the protection of {base}", skipped):
            branch = await self._api.read(f"{self._path}/branches/{quote(base, safe='')}", _Branch)
            statuses = branch.protection.required_status_checks
            if statuses and statuses.enforcement_level != "off":
                names.update(statuses.contexts)
        with skipping(f"the rulesets of {base}", skipped):
            self._last_read[base] = await self._rules(base)
            for rule in self._last_read[base]:
                names.update(check.context for check in rule.demands.required_status_checks)
            # Otherwise every check counts. An organisation's scan must not make a project's tests optional.
            if not all(map(names_status, names)):
                workflows = (one for rule in self._last_read[base] for one in rule.demands.workflows)
                names.update(name for workflow in workflows for name in workflow.name_jobs(checks))
        return sorted(names)

    async def list_blocking(self, base: str) -> list[str]:
        """Return the types of the rules that can block a merge. GitHub does not report which one does."""
        types = set[str]()
        with skipping(f"the rulesets of {base}", []):
            if (rules := self._last_read.get(base)) is None:
                rules = await self._rules(base)
            types.update(rule.type for rule in rules)
            if any(rule.demands.required_review_thread_resolution for rule in rules):
                types.add("required_review_thread_resolution")
        return sorted(types.difference(_NEVER_BLOCKING))

    async def required_approvals(self, base: str) -> int:
        if (rules := self._last_read.pop(base, None)) is None:
            rules = await self._rules(base)
        return max((rule.demands.required_approving_review_count for rule in rules), default=0)

    async def read_merge_rules(self, base: str, settings: Mapping[str, Any], ref: Any) -> MergeRules:
        """Return a branch's `MergeRules`, from the repository's settings, its protection and its rulesets.

        `settings` and `ref` are GitHub's replies to the two GraphQL fragments in `RULE_FRAGMENTS`.
        """
        classic = (ref or {}).get("refUpdateRule") or {}
        # That leaves out what an administrator could bypass. Only they may read the whole protection.
        protection = _Protection()
        with skipping(f"the protection of {base}", []):
            path = f"{self._path}/branches/{quote(base, safe='')}/protection"
            protection = await self._api.read(path, _Protection)
        methods = [method for method, setting in _METHODS.items() if settings.get(setting, True)]
        methods.sort(key=lambda method: method.upper() != settings.get("viewerDefaultMergeMethod"))
        if classic.get("requiresLinearHistory") or protection.required_linear_history.enabled:
            methods = [method for method in methods if method != "merge"]
        signatures = classic.get("requiresSignatures") or protection.required_signatures.enabled
        threads = (
            classic.get("requiresConversationResolution")
            or protection.required_conversation_resolution.enabled
        )
        with skipping(f"the rulesets of {base}", []):
            for rule in await self._rules(base):
                signatures |= rule.type == "required_signatures"
                threads |= rule.demands.required_review_thread_resolution
                if allowed := rule.demands.allowed_merge_methods:
                    methods = [method for method in methods if method in allowed]
        if signatures:  # GitHub can't sign rebased commits
            methods = [method for method in methods if method != "rebase"]
        role = settings.get("viewerPermission")  # an app has none
        may_merge = role is None or (role not in ("READ", "TRIAGE") and classic.get("viewerCanPush", True))
        return MergeRules(base, methods, may_merge, signatures, threads)

    async def _rules(self, base: str) -> Sequence[_Rule]:
        try:
            return await self._api.read_pages(f"{self._path}/rules/branches/{quote(base, safe='')}", _Rule)
        except ForgeRefusal as refusal:
            # Older servers have no rulesets, and neither have the private repositories of a free plan.
            if refusal.status == HTTPStatus.NOT_FOUND or "Upgrade to GitHub" in refusal.reason:
                return []
            raise
