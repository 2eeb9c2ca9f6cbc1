"""Names the tool, or the version of a tool, for lack of which a command has failed.

The tools themselves compare the versions. This only words their verdict for a job's trial run.
"""

import re
from dataclasses import dataclass

from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.machine.operating_system import advise_installing

_PATTERNS = gather(lambda ecosystem: ecosystem.missing_tools)
_NOT_FOUND = re.compile(
    r"(?m): ['\u2018]?([\w.+-]+)['\u2019]?: (?:(?:command )?not found|No such file or directory)$"
)


@dataclass(frozen=True, slots=True)
class MissingTool:
    """A tool that a project needs. The versions are empty if the output does not have them."""

    tool: str
    needed: str = ""
    found: str = ""

    def __str__(self) -> str:
        wanted = f"{self.tool} {self.needed}".strip()
        if self.found:
            return f"the project needs {wanted}, but the sandbox has {self.found}"
        return f"the project needs {wanted}, which the sandbox lacks"

    @property
    def remedy(self) -> str:
        if self.needed:
            usual = f"Install that version of {self.tool}, and put it first on the worker's PATH"
            return advise_installing(usual, "NAME=VERSION")
        usual = f"Install {self.tool}. If you have it, add it to the worker's PATH or CONVOY_SANDBOX_PATHS"
        return advise_installing(usual)


def find_missing_tool(output: str, *, has_shell_failed: bool = False) -> MissingTool | None:
    """Return what a failed command lacks, if its output shows that.

    Scripts probe for optional programs, so a shell's complaint counts only if its exit status agrees.
    """
    text = without_colours(output)
    for tool, pattern in _PATTERNS:
        if match := re.search(pattern, text):
            return MissingTool(**{"tool": tool, **match.groupdict("")})
    if has_shell_failed and (programs := _NOT_FOUND.findall(text)):
        return MissingTool(programs[-1])
    return None
