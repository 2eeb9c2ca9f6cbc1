"""The seccomp filter that pauses renames for their supervisor: see `renames`."""

import ctypes
import os
import struct

from .places import SetUpError, call, libc

_SECCOMP, _RENAMEAT, RENAMEAT2, *RENAME = (
    (317, 264, 316, 82) if os.uname().machine == "x86_64" else (277, 38, 276)
)
"""Numbers of system calls. aarch64 has no plain `rename`."""
_PTRACE_SCOPE = "/proc/sys/kernel/yama/ptrace_scope"
_SET_FILTER = 1
_NEW_LISTENER = 0x8
_WAIT_KILLABLE = 0x20
_LOAD = 0x20
_EQUAL = 0x15
_RETURN = 0x06
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000


def pause_renames() -> int:
    """Pause each rename of this process and its descendants. Returns the descriptor that reports them.

    Raises:
        SetUpError: renames can't be supervised here, for example below another supervisor.
    """
    if os.path.exists(_PTRACE_SCOPE):
        with open(_PTRACE_SCOPE) as scope:
            if int(scope.read()) == 3:
                raise SetUpError("kernel.yama.ptrace_scope forbids reading the arguments of system calls")
    code = [(_LOAD, 0, 0, 0)]
    for number in (_RENAMEAT, RENAMEAT2, *RENAME):
        code += [(_EQUAL, 0, 1, number), (_RETURN, 0, 0, _NOTIFY)]
    code.append((_RETURN, 0, 0, _ALLOW))
    rules = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *step) for step in code))
    program = struct.pack("HP", len(code), ctypes.addressof(rules))
    listener: int = libc.syscall(_SECCOMP, _SET_FILTER, _NEW_LISTENER | _WAIT_KILLABLE, program)
    call("seccomp", listener)
    return listener
