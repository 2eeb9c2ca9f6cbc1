"""What the launcher decides by itself: reports of tests, abilities of the kernel, and system calls."""

import struct

import pytest

from codeconvoy.workers.checks.runs.reported_tests import read_report
from codeconvoy.workers.sandbox import seccomp
from codeconvoy.workers.sandbox.launcher.child import counts_processes_by_namespace


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", (0, 0, False)),
        ("began\nended 3 1\n", (3, 1, False)),
        ("began\nbegan\nended 3 0\n", (3, 0, True)),
        ("began\nended 1 0\nbegan\nended 2 0\n", (3, 0, False)),
        (f"began\nended {'9' * 5000} 0\n", (0, 0, True)),
        ("began\nended -1 0\nended ١ 0\nended 1\n ended 1 0\n\0\x1b[2J\n", (0, 0, True)),
    ],
)
def test_reports_are_added_up_and_garbage_is_not(text: str, expected: tuple[int, int, bool]) -> None:
    assert read_report(text) == expected


@pytest.mark.parametrize(
    ("release", "expected"),
    [("5.13.19-2-pve", False), ("5.14.0-362.el9.x86_64", True), ("6.1", True), ("4.18.0", False)],
)
def test_old_kernels_count_the_processes_of_the_whole_host(release: str, expected: bool) -> None:
    assert counts_processes_by_namespace(release) is expected


def answer(program: bytes, arch: int, number: int, *arguments: int) -> int:
    """What the kernel would make of a system call: an interpreter of the few instructions that are used."""
    data = struct.pack("=IIQ6Q", number, arch, 0, *(*arguments, 0, 0, 0, 0, 0, 0)[:6])
    code = list(struct.iter_unpack("=HBBI", program))
    at = 0
    accumulator = 0
    while True:
        operation, if_true, if_false, operand = code[at]
        at += 1
        if operation == 0x20:
            [accumulator] = struct.unpack_from("=I", data, operand)
        elif operation == 0x54:
            accumulator &= operand
        elif operation == 0x06:
            return int(operand)
        else:
            holds = {0x15: accumulator == operand, 0x25: accumulator > operand, 0x45: accumulator & operand}
            at += if_true if holds[operation] else if_false


ALLOWED = 0x7FFF0000
KILLED = 0x80000000
EPERM, ENOSYS, EPROTONOSUPPORT, EAFNOSUPPORT = (0x50000 | number for number in (1, 38, 93, 97))
SOCKETS = [
    ((1, 1, 0), ALLOWED),
    ((1, 5, 0), ALLOWED),
    ((2, 1 | 0o2004000, 6), ALLOWED),  # SOCK_CLOEXEC | SOCK_NONBLOCK
    ((10, 2, 17), ALLOWED),
    ((16, 3, 0), ALLOWED),
    ((16, 3, 15), EPROTONOSUPPORT),
    ((2, 1, 132), EPROTONOSUPPORT),  # SCTP
    ((2, 5, 0), EPERM),
    ((2, 3, 1), EPERM),
    ((40, 1, 0), EAFNOSUPPORT),  # vsock
    ((1 << 32 | 40, 1, 0), EAFNOSUPPORT),  # the kernel looks at the lower half
]


@pytest.mark.parametrize("machine", seccomp.MACHINES)
def test_system_calls_are_filtered(machine: str) -> None:
    program = seccomp.filter_program(machine)
    arch = seccomp.MACHINES[machine]
    numbers = {
        "x86_64": {"read": 0, "socket": 41, "clone": 56, "ioctl": 16, "keyctl": 250, "memfd_create": 319},
        "aarch64": {"read": 63, "socket": 198, "clone": 220, "ioctl": 29, "keyctl": 219, "memfd_create": 279},
    }[machine]
    for arguments, expected in SOCKETS:
        assert answer(program, arch, numbers["socket"], *arguments) == expected, arguments
    assert answer(program, arch, numbers["read"]) == ALLOWED
    assert answer(program, arch, numbers["keyctl"]) == EPERM
    assert answer(program, arch, numbers["clone"], 0x3D0F00) == ALLOWED  # a thread
    assert answer(program, arch, numbers["clone"], 0x10000000 | 17) == EPERM  # CLONE_NEWUSER
    assert answer(program, arch, numbers["ioctl"], 0, 0x5412) == EPERM  # TIOCSTI
    assert answer(program, arch, numbers["ioctl"], 0, 0x5413) == ALLOWED
    assert answer(program, arch, 435) == ENOSYS  # clone3: its flags can't be seen
    assert answer(program, arch, 0x40000000 | 41, 40, 1, 0) == ENOSYS  # x32
    assert answer(program, 0x40000003, 11) == KILLED  # i386
    assert answer(program, arch, numbers["memfd_create"]) == ALLOWED
    strict = seccomp.filter_program(machine, owned_memory_only=True)
    assert answer(strict, arch, numbers["memfd_create"]) == ENOSYS
    shmget = {"x86_64": 29, "aarch64": 194}[machine]
    assert answer(strict, arch, shmget, 1, 56, 0o3600) == ALLOWED  # PostgreSQL's
    for size, flags in ((4097, 0o3600), (1 << 32 | 56, 0o3600), (56, 0o7600)):  # the last: SHM_HUGETLB
        assert answer(strict, arch, shmget, 1, size, flags) == ENOSYS
        assert answer(program, arch, shmget, 1, size, flags) == ALLOWED
