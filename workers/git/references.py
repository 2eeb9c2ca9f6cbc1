"""Keeps a text from mentioning people, referring to issues and giving commands, which a forge acts on."""

import re

_BREAK = "\N{ZERO WIDTH SPACE}"
_REFERENCE = re.compile(
    r"(?<![a-z0-9])@(?=[\w-])"  # @user and @org/team, but no e-mail address
    r"|(?:[#!]|gh-|(?-i:GL-)|/(?:issues|issues/incident|work_items|pulls?|merge_requests)/)(?=\d)"
    r"|\[(?:issue|work_item):(?=[\w./-]*\d\])",
    re.IGNORECASE | re.ASCII,
)
_QUICK_ACTION = re.compile(r"^[ \t]*/(?=\w+(?:\s|$))", re.MULTILINE | re.ASCII)  # such as /merge
_GITLAB_CLOSING = re.compile(
    # GitLab closes the issues of a tracker such as Jira, too. The names of standards only look like them.
    r"\b(?i:clos|fix|resolv|implement)\w{0,3}:? +(?:issues? +)?"
    r"(?!(?:UTF|SHA|ISO|RFC|CVE|PEP)-)[A-Z][A-Z0-9_]+-(?=\d)",
    re.MULTILINE | re.ASCII,
)
_CLOSING = re.compile(r"\b(?:clos|fix|resolv|implement|reopen)(?:e[sd]?|s|ing)?(?::\s*|\s+).*", re.IGNORECASE)
"""Matches a keyword that acts on issues, with the rest of the line, which may list several."""
_SKIP_CI = re.compile(
    r"\[(?=(?:skip[ _-](?:ci|actions)|(?:ci|actions)[ _-]skip|no[ _-]ci)\])"
    r"|skip-(?=checks\s*:\s*true)",  # a trailer on GitHub
    re.IGNORECASE,
)


def defuse(text: str) -> str:
    """Put a zero-width space into each mention, reference and command. The text looks the same."""
    text = defuse_quick_actions(defuse_ci_skips(text))
    return _GITLAB_CLOSING.sub(rf"\g<0>{_BREAK}", _REFERENCE.sub(rf"\g<0>{_BREAK}", text))


def defuse_code(text: str) -> str:
    """Disable, with a zero-width space, only those commands that work from within a code block.

    Those are quick actions, `[skip ci]` and words that close issues. The rest is untouched, as people copy
    code.

    A forge notifies nobody there. But a description may become the message of a squash commit, which has no
    blocks, and older GitLab servers may miss a block when they look for quick actions.
    """
    text = defuse_quick_actions(defuse_ci_skips(text))
    return _CLOSING.sub(lambda closing: defuse(closing[0]), text)


def defuse_quick_actions(text: str) -> str:
    return _QUICK_ACTION.sub(rf"\g<0>{_BREAK}", text)


def defuse_ci_skips(text: str) -> str:
    return _SKIP_CI.sub(rf"\g<0>{_BREAK}", text)


def skips_ci(text: str) -> bool:
    return _SKIP_CI.search(text) is not None


def has_references(text: str) -> bool:
    return _REFERENCE.search(text) is not None
