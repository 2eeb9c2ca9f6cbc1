"""Defines the resource limits of a sandbox."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """The resource limits of the programs in a sandbox."""

    wall_seconds: float = 120.0
    """Elapsed time from the start of a program to its end."""
    quiet_seconds: float = 0.0
    """Elapsed time in which a program prints nothing and its processes are idle; 0: no limit."""
    cpu_seconds: int = 120
    """CPU time of each process."""
    memory_bytes: int = 1024**3
    """Total memory of all processes, including the files that they write."""
    disk_bytes: int = 1024**3
    """Total size of all files, including the checkout."""
    processes: int = 64
    """Number of concurrent processes and threads."""
    files: int = 50_000
    """Number of files, including directories and the checkout."""
    file_bytes: int = 64 * 1024**2
    """Size of each file."""
    descriptors: int = 1024
    """Open descriptors of each process. Pipes and sockets hold memory."""
    output_bytes: int = 16 * 1024
    """The length of the end of a program's stderr that is kept."""
    tick_seconds: float = 0.02
    """The shortest interval between checks of the limits that the kernel does not enforce here."""
    memory_setting: str = ""
    """The setting that raises `memory_bytes`. It is named if a command is killed."""


FOR_CHECKOUTS = Limits(
    memory_bytes=4 * 1024**3,
    disk_bytes=4 * 1024**3,
    processes=512,
    files=1_000_000,
    file_bytes=4 * 1024**3,
    descriptors=16_384,
)
"""The limits of coding agents, tests and checks. Compilers and browsers need this much."""
FOR_PREPARE = Limits(
    wall_seconds=1800,
    cpu_seconds=4 * 3600,
    memory_bytes=16 * 1024**3,
    disk_bytes=12 * 1024**3,
    processes=2000,
    files=1_000_000,
    file_bytes=4 * 1024**3,
    descriptors=16_384,
)
CHECK_MEMORY_MEGABYTES = FOR_CHECKOUTS.memory_bytes >> 20
PREPARED_MEGABYTES = 20 * 1024
"""The default size limit of all stored results of `prepare`."""
OVERLAY_FILES = 250
"""The default number of files from which checkouts are overlays. A smaller one is quicker to copy."""
