"""Recognises Node's test runners in watch mode by their arguments.

Without a terminal, Jest and Node print nothing that shows that they wait, and `CI` does not end the wait.
"""

import re

_START = r"(?:(?:\w+=\S*|npx|env|cross-env|nyc|c8|pnpm|yarn|exec|node(?: --\S+)*) )*(?:\S*/)?"
_WATCHERS = {
    r"(?:jest(?:\.js)?|(?:react-scripts|craco) test)(?: .*)? --watchAll": "--watchAll=false",
    r"jest(?:\.js)?(?: .*)? --watch": "--watch=false",
    r"vitest(?: watch| dev|(?! run)(?: .*)? (?:--watch|-w))": "--run",
    r"mocha(?: .*)? (?:--watch|-w)": "--watch=false",
    r"(?:node|tsx)(?=.* --test\b)(?: .*)? --watch": "",
}
"""The commands that watch, each with the last argument that makes it run once, if there is one."""
_RUNS_ONCE = re.compile(r" --(?:watch(?:All|-all)?[= ]false|no-watch(?:All|-all)?|run)(?!\S)")
_UNCERTAIN = re.compile(r"\|\||(?<![&>])&(?!&)|[$`#;\n]")


def certain_steps(script: str) -> list[str]:
    """Split a script such as `a && b` into its commands.

    Return an empty list if conditions, variables or background jobs make it uncertain what runs.
    """
    if _UNCERTAIN.search(script.strip()):
        return []
    return [" ".join(step.split()) for step in script.split("&&")]


def option_to_run_once(step: str) -> str | None:
    """Return the option that makes a test runner in watch mode run only once, such as `--run` for Vitest.

    Return an empty string if the runner has no such option, and None if `step` is not in watch mode.
    """
    if not _RUNS_ONCE.search(step):
        for pattern, option in _WATCHERS.items():
            if re.match(rf"{_START}{pattern}(?:=true)?(?!\S)", step):
                return option
    return None
