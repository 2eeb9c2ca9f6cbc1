"""Makes the filter of system calls for a sandbox: a program of classic BPF, as `bwrap --seccomp` takes it.

What is refused either reaches beyond the sandbox (keyrings, the kernel's log, vsock), undoes it
(mounts, namespaces), or is a large part of the kernel that tests don't need (io_uring, bpf). System
calls that are newer than this list are answered as an older kernel would.
"""

import errno
import struct
from collections.abc import Mapping, Sequence

MACHINES: Mapping[str, int] = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
"""The architecture's number in `struct seccomp_data`, by the machine's name in uname(2)."""
_NEWEST = 462  # mseal, of Linux 6.10; the numbers of x32 are above it too

type _Calls = Mapping[str, tuple[int, int | None]]
"""System calls by name, with their numbers in the order of `MACHINES`. None if a machine lacks the call."""

_REFUSED: _Calls = {
    "add_key": (248, 217),
    "request_key": (249, 218),
    "keyctl": (250, 219),
    "ptrace": (101, 117),
    "process_vm_readv": (310, 270),
    "process_vm_writev": (311, 271),
    "kcmp": (312, 272),
    "pivot_root": (155, 41),
    "chroot": (161, 51),
    "mount": (165, 40),
    "umount2": (166, 39),
    "setns": (308, 268),
    "syslog": (103, 116),
    "open_by_handle_at": (304, 265),
    "perf_event_open": (298, 241),
    "bpf": (321, 280),
    "userfaultfd": (323, 282),
    "init_module": (175, 105),
    "finit_module": (313, 273),
    "delete_module": (176, 106),
    "kexec_load": (246, 104),
    "kexec_file_load": (320, 294),
    "reboot": (169, 142),
    "acct": (163, 89),
    "swapon": (167, 224),
    "swapoff": (168, 225),
    "quotactl": (179, 60),
    "settimeofday": (164, 170),
    "clock_settime": (227, 112),
    "uselib": (134, None),
    "modify_ldt": (154, None),
    "iopl": (172, None),
    "ioperm": (173, None),
    "open_tree": (428, 428),
    "move_mount": (429, 429),
    "fsopen": (430, 430),
    "fsconfig": (431, 431),
    "fsmount": (432, 432),
    "fspick": (433, 433),
    "mount_setattr": (442, 442),
    "pidfd_getfd": (438, 438),
    "quotactl_fd": (443, 443),
}
_UNKNOWN: _Calls = {
    "io_uring_setup": (425, 425),
    "io_uring_enter": (426, 426),
    "io_uring_register": (427, 427),
    "clone3": (435, 435),
    "memfd_secret": (447, 447),
}
"""Calls that programs do without if the kernel lacks them. No filter can read the flags of clone3."""
_UNOWNED_MEMORY: _Calls = {
    "memfd_create": (319, 279),
    "msgget": (68, 186),
}
"""Calls that allocate memory which belongs to no process and no file."""
_CONDITIONAL: _Calls = {
    "clone": (56, 220),
    "unshare": (272, 97),
    "ioctl": (16, 29),
    "socket": (41, 198),
    "socketpair": (53, 199),
    "shmget": (29, 194),
}
"""Calls whose arguments decide whether they are allowed."""
_SEGMENT_BYTES = 4096
"""The largest System V segment that needs no cgroup. PostgreSQL can't start without one of 56 bytes, and an
IPC namespace holds at most 4,096 segments."""
_HUGE_PAGES = 0o4000
"""SHM_HUGETLB, which rounds a segment up to megabytes."""

_NAMESPACES = 0x7E020000
"""CLONE_NEW… of mount, cgroup, uts, ipc, user, pid and net."""
_NEWTIME = 0x80
"""CLONE_NEWTIME; for clone these bits are a signal's number."""
_TIOCSTI = 0x5412
"""The ioctl request that types into a terminal."""
_TIOCLINUX = 0x541C
"""The ioctl request that can paste into a virtual console."""
_UNIX = 1
_INET = 2
_INET6 = 10
_NETLINK = 16
_STREAM = 1
_DATAGRAM = 2
_PROTOCOLS = (0, 1, 6, 17, 58)
"""The allowed protocols of internet sockets: the type's default, ICMP, TCP, UDP, ICMPv6."""

_LOAD = 0x20
_EQUAL = 0x15
_GREATER = 0x25
_ANY_BIT = 0x45
_AND = 0x54
_RETURN = 0x06
_ALLOW = 0x7FFF0000
_KILL = 0x80000000
_ERROR = 0x00050000

type _Code = list[tuple[int, int, int, int]]
"""Instructions: operation, jump if true, jump if false, operand."""


def filter_program(machine: str, *, owned_memory_only: bool = False) -> bytes:
    """Build the filter for a machine of `MACHINES`.

    Args:
        machine: its name in uname(2).
        owned_memory_only: refuse memory that belongs to no process and no file, since only a cgroup
            can count it.
    """
    unknown = {**_UNKNOWN, **(_UNOWNED_MEMORY if owned_memory_only else {})}
    code: _Code = [
        (_LOAD, 0, 0, 4),
        (_EQUAL, 1, 0, MACHINES[machine]),
        (_RETURN, 0, 0, _KILL),
        (_LOAD, 0, 0, 0),
        (_GREATER, 0, 1, _NEWEST),
        _error(errno.ENOSYS),
    ]
    for number in _numbers(unknown, machine).values():
        code += _if_equal(number, [_error(errno.ENOSYS)])
    for number in _numbers(_REFUSED, machine).values():
        code += _if_equal(number, [_error(errno.EPERM)])
    numbers = _numbers(_CONDITIONAL, machine)
    code += _if_equal(numbers["clone"], _refuse_bits(_NAMESPACES))
    code += _if_equal(numbers["unshare"], _refuse_bits(_NAMESPACES | _NEWTIME))
    code += _if_equal(numbers["ioctl"], _refuse_typing())
    code += _if_equal(numbers["socket"], _known_sockets())
    code += _if_equal(numbers["socketpair"], _known_sockets())
    if owned_memory_only:
        code += _if_equal(numbers["shmget"], _small_segments())
    code.append((_RETURN, 0, 0, _ALLOW))
    return b"".join(struct.pack("=HBBI", *instruction) for instruction in code)


def _numbers(calls: _Calls, machine: str) -> dict[str, int]:
    column = list(MACHINES).index(machine)
    return {name: number for name, row in calls.items() if (number := row[column]) is not None}


def _error(number: int) -> tuple[int, int, int, int]:
    return (_RETURN, 0, 0, _ERROR | number)


def _argument(index: int, *, upper: bool = False) -> tuple[int, int, int, int]:
    """Load one half of an argument. Unless it is a size, the kernel takes only the lower one."""
    return (_LOAD, 0, 0, 16 + 8 * index + 4 * upper)


def _if_equal(value: int, then: _Code) -> _Code:
    """Go on with `then` if the loaded number is `value`, else behind it."""
    return [(_EQUAL, 0, len(then), value), *then]


def _allow(values: Sequence[int]) -> _Code:
    return [step for value in values for step in _if_equal(value, [(_RETURN, 0, 0, _ALLOW)])]


def _refuse_bits(bits: int) -> _Code:
    """Refuse flags in the first argument."""
    return [_argument(0), (_ANY_BIT, 0, 1, bits), _error(errno.EPERM), (_RETURN, 0, 0, _ALLOW)]


def _refuse_typing() -> _Code:
    refused = (step for value in (_TIOCSTI, _TIOCLINUX) for step in _if_equal(value, [_error(errno.EPERM)]))
    return [_argument(1), *refused, (_RETURN, 0, 0, _ALLOW)]


def _small_segments() -> _Code:
    """Allow shmget for a segment of one page."""
    refuse = _error(errno.ENOSYS)
    return [
        *(_argument(1, upper=True), (_EQUAL, 1, 0, 0), refuse),
        *(_argument(1), (_GREATER, 0, 1, _SEGMENT_BYTES), refuse),
        *(_argument(2), (_ANY_BIT, 0, 1, _HUGE_PAGES), refuse),
        (_RETURN, 0, 0, _ALLOW),
    ]


def _known_sockets() -> _Code:
    """Allow unix sockets, the usual internet sockets, and netlink's questions about routes."""
    internet: _Code = [
        _argument(1),
        (_AND, 0, 0, 0xF),
        (_EQUAL, 2, 0, _STREAM),
        (_EQUAL, 1, 0, _DATAGRAM),
        _error(errno.EPERM),
        _argument(2),
        *_allow(_PROTOCOLS),
        _error(errno.EPROTONOSUPPORT),
    ]
    return [
        _argument(0),
        *_allow([_UNIX]),
        *_if_equal(_NETLINK, [_argument(2), *_allow([0]), _error(errno.EPROTONOSUPPORT)]),
        *_if_equal(_INET, internet),
        *_if_equal(_INET6, internet),
        _error(errno.EAFNOSUPPORT),
    ]
