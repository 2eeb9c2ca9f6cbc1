"""How the pre-commit hook of each hook manager is installed and started."""

import re
from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HookManager:
    """The shell commands that install and run the pre-commit hooks of one tool, such as husky or lefthook.

    A job's setting `hooks` selects the tool. The commands start at the top of the repository, as in git.
    """

    command: str
    install: str = ""
    """Runs like `prepare`, with a network, and leaves the hooks' own tools in the home."""
    inputs: tuple[str, ...] = ()
    """The `prepare_inputs` of `install`."""


_OWN_PRE_COMMIT = 'PATH="$HOME/.local/share/pre-commit/bin:$PATH"'
_INSTALL_PRE_COMMIT = f"""\
set -e
pre-commit --version 2>/dev/null || {{
  python3 -m venv ~/.local/share/pre-commit
  ~/.local/share/pre-commit/bin/pip install --quiet --retries 1 pre-commit
}}
git init -q /tmp/hooks && cp .pre-commit-config.yaml /tmp/hooks && cd /tmp/hooks
{_OWN_PRE_COMMIT} pre-commit install-hooks"""
"""Installs the hooks in a repository of their own, so that the result depends only on the configuration."""

MANAGERS: Mapping[str, HookManager] = {
    "pre-commit": HookManager(
        f"{_OWN_PRE_COMMIT} pre-commit run", _INSTALL_PRE_COMMIT, ("/.pre-commit-config.yaml",)
    ),
    # Scripts for husky 5 to 8 source a file that only its installation creates.
    "husky": HookManager("mkdir -p .husky/_ && : >.husky/_/husky.sh && sh -e .husky/pre-commit"),
    "lefthook": HookManager("lefthook run pre-commit"),
}
CONFIGURATION = re.compile(
    r"(?:^|/)(?:\.pre-commit-config\.|\.husky/|\.githooks/|\.?lefthook|\.?lint-?staged)"
)
"""Matches the paths of the files that define hooks."""
FAILED_HOOK = re.compile(r"^(?:- hook id:| *[✗✖🥊]) +(?!\d+ failed)(.+?)(?::|  .*| \(.*s\))?$", re.MULTILINE)
"""Matches the name of a failed step in the output of pre-commit, lefthook and lint-staged."""


def manager_of(hooks: str) -> HookManager:
    return MANAGERS.get(hooks, HookManager(hooks))
