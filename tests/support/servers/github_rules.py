"""What a branch on GitHub demands, by its classic protection and its rulesets together.

The rules follow "About protected branches" and "Available rules for rulesets" in GitHub's manual.
"""

from dataclasses import dataclass
from typing import Any

METHODS = ("merge", "squash", "rebase")
_METHOD_NAMES = {"merge": "Merge commits", "squash": "Squash merges", "rebase": "Rebase merges"}
_REVIEWS = "required_pull_request_reviews"
_CHECKS = "required_status_checks"


@dataclass
class BranchRules:
    """Both fields have the form of the REST API. If several rules apply, the strictest one counts."""

    protection: dict[str, Any]
    rulesets: list[dict[str, Any]]

    def _is_on(self, switch: str) -> bool:
        return self.protection.get(switch, {}).get("enabled", False)

    def _has(self, rule: str) -> bool:
        return self._is_on(rule) or any(one["type"] == rule for one in self.rulesets)

    def _values(self, name: str, section: str = "") -> list[Any]:
        sources = (self.protection.get(section, {}), *(one.get("parameters", {}) for one in self.rulesets))
        return [source[name] for source in sources if name in source]

    @property
    def approvals(self) -> int:
        return max(self._values("required_approving_review_count", _REVIEWS), default=0)

    @property
    def needs_last_push_approved(self) -> bool:
        return any(self._values("require_last_push_approval", _REVIEWS))

    @property
    def is_strict(self) -> bool:
        return any(self._values("strict", _CHECKS) + self._values("strict_required_status_checks_policy"))

    def may_push(self, login: str) -> bool:
        return (
            "restrictions" not in self.protection
            or {"login": login} in self.protection["restrictions"]["users"]
        )

    def show_classic(self, login: str) -> dict[str, bool] | None:
        """Return `refUpdateRule`, which knows nothing of rulesets."""
        if not self.protection:
            return None
        return {
            "viewerCanPush": self.may_push(login),
            "requiresLinearHistory": self._is_on("required_linear_history"),
            "requiresSignatures": self._is_on("required_signatures"),
            "requiresConversationResolution": self._is_on("required_conversation_resolution"),
        }

    def list_violations(self, *, passed: set[str], has_open_thread: bool, is_signed: bool) -> list[str]:
        required = {one["context"] for listed in self._values(_CHECKS) for one in listed}
        required.update(*self._values("contexts", _CHECKS))
        found = [f'Required status check "{name}" is expected.' for name in sorted(required - passed)]
        in_ruleset = any(self._values("required_review_thread_resolution"))
        if has_open_thread and (in_ruleset or self._is_on("required_conversation_resolution")):
            found.append("A conversation must be resolved before this pull request can be merged.")
        if self._has("required_signatures") and not is_signed:
            found.append("Commits must have verified signatures.")
        return found

    def refuse_method(self, method: str, enabled: tuple[str, ...]) -> str:
        """Return the refusal of a method. The state of a pull request does not show it."""
        if not all(method in allowed for allowed in (enabled, *self._values("allowed_merge_methods"))):
            return f"{_METHOD_NAMES[method]} are not allowed on this repository."
        if method == "merge" and self._has("required_linear_history"):
            return "This branch must not contain merge commits."
        if method == "rebase" and self._has("required_signatures"):
            return (
                "Base branch requires signed commits. Rebase merges cannot be automatically signed by GitHub"
            )
        return ""
