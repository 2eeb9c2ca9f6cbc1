"""Words the end of a program, so that a kill reads the same for agents, checks, services and all others.

A status is as Python gives it, -9 for SIGKILL, or as a shell and a sandbox give it, 128 + 9.
"""

_SHELL_OFFSET = 128
KILLED = _SHELL_OFFSET + 9
"""The status after SIGKILL, with which the kernel frees memory."""
# Linux's numbers: Windows lacks most of these in `signal`. SIGHUP is missing, since git's usage error is 129.
_SIGNALS = {
    2: "SIGINT",
    3: "SIGQUIT",
    4: "SIGILL",
    6: "SIGABRT",
    7: "SIGBUS",
    8: "SIGFPE",
    9: "SIGKILL, perhaps for lack of memory",
    11: "SIGSEGV",
    13: "SIGPIPE",
    15: "SIGTERM",
    24: "SIGXCPU, at its limit of CPU time",
    25: "SIGXFSZ, at its limit of file size",
}


def describe_kill(status: int) -> str:
    """Return words such as `killed by SIGSEGV`; empty if the program has exited by itself."""
    if status < 0:
        return f"killed by {_SIGNALS.get(-status, f'signal {-status}')}"
    if name := _SIGNALS.get(status - _SHELL_OFFSET):
        return f"killed by {name}"
    return ""


def describe_status(status: int) -> str:
    """Return `exit status 3`, or `exit status 139 (killed by SIGSEGV)`.

    Don't call it for a program that codeconvoy has stopped at a time limit: name that limit instead.
    """
    if kill := describe_kill(status):
        return f"exit status {_SHELL_OFFSET - status if status < 0 else status} ({kill})"
    return f"exit status {status}"
