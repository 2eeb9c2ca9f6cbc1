"""What programs in a sandbox may use."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """What the programs of a sandbox may use."""

    wall_seconds: float = 120.0
    """From the start of a program to its end."""
    cpu_seconds: int = 120
    """Of each process."""
    memory_bytes: int = 1024**3
    """Of all processes, and of all files that they write, together."""
    disk_bytes: int = 1024**3
    """Of all files, the checkout included."""
    processes: int = 64
    """At once, threads counted."""
    files: int = 50_000
    """Directories and the checkout included."""
    file_bytes: int = 64 * 1024**2
    """Of each file."""
    descriptors: int = 1024
    """Of each process: pipes and sockets hold memory."""
    output_bytes: int = 16 * 1024
    """Kept of the end of what a program reports."""
    tick_seconds: float = 0.02
    """Between two looks at limits that the kernel does not enforce here."""


FOR_CHECKOUTS = Limits(
    memory_bytes=4 * 1024**3,
    disk_bytes=4 * 1024**3,
    processes=512,
    files=1_000_000,
    file_bytes=4 * 1024**3,
    descriptors=16_384,
)
"""Of coding agents, and of the tests and checks that they run too: compilers and browsers need as much."""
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
PREPARED_MEGABYTES = 20 * 1024
"""The default size limit of all stored results of `prepare`."""
OVERLAY_FILES = 250
"""The default number of files from which checkouts are overlays. A smaller one is quicker to copy."""
