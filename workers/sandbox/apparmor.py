"""Recognises Ubuntu's restriction of user namespaces."""

from contextlib import suppress
from pathlib import Path

RESTRICTION = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")


def apparmor_remedy() -> str:
    """The remedy if AppArmor restricts user namespaces on this machine, else an empty text.

    The usual one, a profile for bwrap, does not help: Python creates the namespaces before bwrap starts.
    """
    with suppress(OSError):
        if RESTRICTION.read_text().strip() == "1":
            return (
                "AppArmor restricts user namespaces, and a profile for bwrap is not enough. "
                f"Allow them for the whole machine: sudo sysctl kernel.{RESTRICTION.name}=0"
            )
    return ""
