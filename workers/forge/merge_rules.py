"""Chooses a merge method that a pull request's base branch allows, and classifies a forge's refusals."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from http import HTTPStatus

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.queue_records import RefusalKind
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from codeconvoy.schemas.text.excerpts import first_names

FAST_FORWARD = "fast-forward-only"
PLAIN_METHODS = ("squash", "merge")
"""They give the tested tree for any head."""
_LINEAR_METHODS = ("rebase", "rebase-merge", FAST_FORWARD)
_NAMED_THREADS = 5
_PHRASES = {
    RefusalKind.METHOD: "not contain merge commits|(merges|commits) are not allowed|be rebased"
    "|automatically signed|merge style",
    RefusalKind.SIGNATURES: "(verified|valid) signatures|signed commits|wont sign",
    RefusalKind.RIGHTS: "not authorized to push|user not allowed to merge|protected ref",
    RefusalKind.THREADS: "must be resolved",
    RefusalKind.APPROVAL: "approving review|enough approvals|approval from|code owner review",
    RefusalKind.OUTDATED: "behind the base|not up to date|has merge conflicts",
    RefusalKind.UNDECIDED: "try again later|branch was modified|head (branch is )?out of date"
    "|already in progress",
}
"""The words of GitHub and Gitea, whose status is 405 for nearly all refusals. The first match applies."""


@dataclass(frozen=True, slots=True)
class MergeRules:
    """What a branch demands of every merge. A rule that the token can't read counts as absent."""

    base: str
    methods: Sequence[str]
    """The allowed methods, the default first."""
    may_merge: bool = True
    requires_signatures: bool = False
    requires_resolved_threads: bool = False

    def choose_methods(self, wanted: str, *, has_merges: bool, is_behind: bool = False) -> list[str]:
        """Return the merge methods to try, such as `squash`, from those that the base branch allows.

        `wanted` is the user's choice, if any. A method is left out if it would not give exactly the tested
        files. For example, if the pull request `has_merges`, a rebase would drop the edits in its merge
        commits.

        Raises:
            MergeRefusal: there is none, or the token may not merge.
        """
        if not self.may_merge:
            raise MergeRefusal(RefusalKind.RIGHTS, f"the token's user may not merge into {self.base}")
        names = _LINEAR_METHODS if wanted == "rebase" else (wanted,)
        methods = [method for method in self.methods if method in names or not wanted]
        if not methods:
            allowed = " or ".join(self.methods) or "no method"
            reason = f"{self.base} does not allow the method {wanted or 'squash'!r}; it allows {allowed}"
            raise MergeRefusal(RefusalKind.METHOD, reason)
        if wanted == "rebase" and "squash" in self.methods:
            methods.append("squash")
        # A rebase drops merge commits, with the repairs in them, and a fast-forward adds them to the base.
        if has_merges:
            methods = [method for method in methods if method in PLAIN_METHODS]
        if is_behind:
            methods = [method for method in methods if method != FAST_FORWARD]
        if not methods:
            reason = f"it needs a merge commit, which only a squash keeps out of the history of {self.base}"
            raise MergeRefusal(RefusalKind.METHOD, reason)
        return methods

    def check_start(self, wanted: str, *, signs: bool) -> None:
        """Raise `BadInput` if the fleet could merge no pull request, so that no agent is paid for one."""
        self.choose_methods(wanted, has_merges=False)
        if self.requires_signatures and not signs:
            reason = f"{self.base} requires signed commits, and the git worker does not sign"
            remedy = "Set CONVOY_GIT_SIGNING_KEY to a key of the account that has CONVOY_GIT_EMAIL"
            raise BadInput("pull_request.ci.merge", reason, remedy)


def classify_reply(status: int, text: str) -> RefusalKind:
    for kind, phrases in _PHRASES.items():
        if re.search(phrases, text, re.IGNORECASE):
            return kind
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
        return RefusalKind.RIGHTS
    return RefusalKind.UNKNOWN


def name_threads(threads: Sequence[str]) -> str:
    return f"these threads are open: {first_names(threads, _NAMED_THREADS)}"
