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

_REFUSED: Mapping[str, tuple[int, ...]] = {
    "x86_64": (
        *(248, 249, 250),  # add_key, request_key, keyctl
        *(101, 310, 311, 312),  # ptrace, process_vm_readv, process_vm_writev, kcmp
        *(155, 161, 165, 166, 308),  # pivot_root, chroot, mount, umount2, setns
        *(103, 304, 298, 321, 323),  # syslog, open_by_handle_at, perf_event_open, bpf, userfaultfd
        *(
            175,
            313,
            176,
            246,
            320,
            169,
        ),  # init_module, finit_module, delete_module, kexec_(file_)load, reboot
        *(163, 167, 168, 179, 164, 227),  # acct, swapon, swapoff, quotactl, settimeofday, clock_settime
        *(134, 154, 172, 173),  # uselib, modify_ldt, iopl, ioperm
    ),
    "aarch64": (
        *(217, 218, 219),  # add_key, request_key, keyctl
        *(117, 270, 271, 272),  # ptrace, process_vm_readv, process_vm_writev, kcmp
        *(41, 51, 40, 39, 268),  # pivot_root, chroot, mount, umount2, setns
        *(116, 265, 241, 280, 282),  # syslog, open_by_handle_at, perf_event_open, bpf, userfaultfd
        *(
            105,
            273,
            106,
            104,
            294,
            142,
        ),  # init_module, finit_module, delete_module, kexec_(file_)load, reboot
        *(89, 224, 225, 60, 170, 112),  # acct, swapon, swapoff, quotactl, settimeofday, clock_settime
    ),
}
_REFUSED_EVERYWHERE = (
    *(
        428,
        429,
        430,
        431,
        432,
        433,
        442,
    ),  # open_tree, move_mount, fsopen, fsconfig, fsmount, fspick, mount_setattr
    *(438, 443),  # pidfd_getfd, quotactl_fd
)
_UNKNOWN = (425, 426, 427, 435, 447)
"""io_uring_setup, io_uring_enter, io_uring_register, clone3, memfd_secret: programs do without them where
the kernel has none. The flags of clone3 lie in memory, where no filter can see them."""
_MEMORY: Mapping[str, tuple[int, ...]] = {"x86_64": (319, 68), "aarch64": (279, 186)}
"""memfd_create, msgget: memory that belongs to no process and no file."""
_SEGMENT_BYTES = 4096
"""The largest System V segment that needs no cgroup. PostgreSQL can't start without one of 56 bytes, and an
IPC namespace holds at most 4,096 segments."""
_HUGE_PAGES = 0o4000
"""SHM_HUGETLB, which rounds a segment up to megabytes."""
_CLONE, _UNSHARE, _IOCTL, _SOCKET, _SOCKETPAIR, _SHMGET = range(6)
_CONDITIONAL: Mapping[str, tuple[int, ...]] = {
    "x86_64": (56, 272, 16, 41, 53, 29),
    "aarch64": (220, 97, 29, 198, 199, 194),
}

_NAMESPACES = 0x7E020000
"""CLONE_NEW… of mount, cgroup, uts, ipc, user, pid and net."""
_NEWTIME = 0x80
"""CLONE_NEWTIME; for clone these bits are a signal's number."""
_TIOCSTI, _TIOCLINUX = 0x5412, 0x541C
"""Type into a terminal."""
_UNIX, _INET, _INET6, _NETLINK = 1, 2, 10, 16
_STREAM, _DATAGRAM = 1, 2
_PROTOCOLS = (0, 1, 6, 17, 58)
"""Of internet sockets: the type's own, ICMP, TCP, UDP, ICMPv6."""

_LOAD, _EQUAL, _GREATER, _ANY_BIT, _AND, _RETURN = 0x20, 0x15, 0x25, 0x45, 0x54, 0x06
_ALLOW, _KILL, _ERROR = 0x7FFF0000, 0x80000000, 0x00050000

_Code = list[tuple[int, int, int, int]]
"""Instructions: operation, jump if true, jump if false, operand."""


def filter_program(machine: str, *, owned_memory_only: bool = False) -> bytes:
    """The filter for a machine of `MACHINES`.

    Args:
        machine: its name in uname(2).
        owned_memory_only: refuse memory that belongs to no process and no file, since only a cgroup
            can count it.
    """
    unknown = (*_UNKNOWN, *(_MEMORY[machine] if owned_memory_only else ()))
    code: _Code = [
        (_LOAD, 0, 0, 4),
        (_EQUAL, 1, 0, MACHINES[machine]),
        (_RETURN, 0, 0, _KILL),
        (_LOAD, 0, 0, 0),
        (_GREATER, 0, 1, _NEWEST),
        _error(errno.ENOSYS),
    ]
    for number in unknown:
        code += _if_equal(number, [_error(errno.ENOSYS)])
    for number in (*_REFUSED[machine], *_REFUSED_EVERYWHERE):
        code += _if_equal(number, [_error(errno.EPERM)])
    numbers = _CONDITIONAL[machine]
    code += _if_equal(numbers[_CLONE], _refuse_bits(_NAMESPACES))
    code += _if_equal(numbers[_UNSHARE], _refuse_bits(_NAMESPACES | _NEWTIME))
    code += _if_equal(numbers[_IOCTL], _refuse_typing())
    code += _if_equal(numbers[_SOCKET], _known_sockets())
    code += _if_equal(numbers[_SOCKETPAIR], _known_sockets())
    if owned_memory_only:
        code += _if_equal(numbers[_SHMGET], _small_segments())
    code.append((_RETURN, 0, 0, _ALLOW))
    return b"".join(struct.pack("=HBBI", *instruction) for instruction in code)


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
