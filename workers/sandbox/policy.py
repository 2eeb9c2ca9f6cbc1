"""The worker's rules for all of its sandboxes. No job or repository can change them."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field, replace

from codeconvoy.workers.sandbox.limits import CHECK_MEMORY_MEGABYTES, OVERLAY_FILES
from codeconvoy.workers.sandbox.toolchains.shared_files import SharedFile
from codeconvoy.workers.sandbox.toolchains.toolchains import SYSTEM_ONLY, Toolchains


@dataclass(frozen=True, slots=True)
class SandboxPolicy:
    """The files and network addresses that the programs in a sandbox may access."""

    toolchains: Toolchains = SYSTEM_ONLY
    """The user's tools."""
    refused: Collection[str] = ()
    """Hosts that programs with internet access must not reach."""
    unsandboxed: bool = False
    """Run programs even if the sandbox or one of its limits is unavailable."""
    overlay_files: int = OVERLAY_FILES
    """Checkouts with at least this many files are overlays; 0: none is."""
    agent_downloads: bool = True
    """Agents without internet access may download from package registries and mirrors."""
    check_memory_megabytes: int = CHECK_MEMORY_MEGABYTES
    """The memory of each check, with its services and the files that it writes."""
    find_current: Callable[[], Toolchains] | None = field(default=None, compare=False)
    """Returns the tools as they are now: a user may restrict an installer while the worker runs."""

    def for_project(self, clone: str) -> SandboxPolicy:
        """Return the policy for a sandbox of the repository at `clone`, with the user's present tools.

        Under it, paths into that clone, such as those of an editable install, lead to the sandbox's checkout.
        """
        current = self.find_current() if self.find_current else self.toolchains
        shared = self.toolchains.shared_files
        return replace(self, toolchains=replace(current, project=clone, shared_files=shared))

    def with_files(self, files: Iterable[SharedFile]) -> SandboxPolicy:
        """Return a copy of the policy under which these git-ignored files are also copied into a checkout."""
        shared = (*self.toolchains.shared_files, *files)
        return replace(self, toolchains=replace(self.toolchains, shared_files=shared))


STRICT = SandboxPolicy()
