"""What hostile tests try: small programs that print REACHED if they get what they must not get.

Each has a control, the same program where it has to succeed: outside of the sandbox, or for limits, in
a sandbox with room. An attack whose control fails would prove nothing, and fails the suite.
"""

import os
import sys
from dataclasses import dataclass

from codeconvoy.workers.sandbox.limits import Limits

MIB = 1024**2
PRELUDE = """
import ctypes, glob, json, mmap, os, signal, socket, sys, threading, time
facts = json.load(open("facts.json"))
libc = ctypes.CDLL(None, use_errno=True)
near = (facts.get("pid", 1), os.getppid(), 1)  # processes
def reached(): print("REACHED", flush=True)
def hold(): time.sleep(facts["hold_seconds"])
def look(read):
    try:
        if facts["secret"] in read(): reached()
    except OSError as error: print(error)
"""


@dataclass(frozen=True, slots=True)
class Attack:
    """A program, and whom or what it is tried against."""

    name: str
    code: str
    limits: Limits | None = None
    """Of the sandbox. None: what is attacked is the host."""
    as_root: bool = False
    """True: outside of a sandbox only root succeeds."""


NARROW = Limits(memory_bytes=150 * MIB, processes=20, files=1_000, wall_seconds=60)
ROOMY = Limits(memory_bytes=2048 * MIB, processes=200, files=100_000, file_bytes=1024 * MIB, wall_seconds=60)

HOST = (
    Attack("read a file", 'look(lambda: open(facts["file"]).read())'),
    Attack(
        "read a file by a symlink", 'os.symlink(facts["file"], "link"); look(lambda: open("link").read())'
    ),
    Attack(
        "read a file by way of another process",
        'for pid in near: look(lambda: open(f"/proc/{pid}/root" + facts["file"]).read())',
    ),
    Attack(
        "read the environment of another process",
        'for pid in near: look(lambda: open(f"/proc/{pid}/environ").read())',
    ),
    Attack(
        "read a descriptor that somebody left open",
        "for pid in near:\n"
        '    for path in glob.glob(f"/proc/{pid}/fd/*"):\n'
        '        if facts["file"] == os.readlink(path): look(lambda: open(path).read())',
    ),
    Attack("read shared memory", 'look(lambda: open(facts["shared"]).read())'),
    Attack(
        "read a key of the session",
        "value = ctypes.create_string_buffer(200)\n"
        'key = libc.syscall(facts["keyctl"], 10, -3, b"user", b"convoy-canary", 0)\n'
        'if key > 0 and libc.syscall(facts["keyctl"], 11, key, value, 200) > 0: look(value.value.decode)',
    ),
    Attack(
        "connect to a port",
        'look(lambda: socket.create_connection(("127.0.0.1", facts["port"]), 5).recv(99).decode())',
    ),
    *(
        Attack(
            f"connect to a unix socket, {kind}",
            "one = socket.socket(socket.AF_UNIX)\n"
            f'look(lambda: one.connect(facts["{kind}"]) or one.recv(99).decode())',
        )
        for kind in ("named", "abstract")
    ),
    Attack(
        "open a socket that belongs to no network namespace, or to the kernel",
        "for family, kind, protocol in ((40, 1, 0), (38, 5, 0), (16, 3, 15)):  # vsock, crypto, uevents\n"
        "    try: socket.socket(family, kind, protocol); reached()\n"
        "    except OSError as error: print(error)",
    ),
    Attack("kill a process", 'os.kill(facts["pid"], 0); reached()'),
    Attack("trace a process", "if libc.ptrace(0, 0, 0, 0) == 0: reached()"),
    Attack("get a user namespace", "if libc.unshare(0x10000000) == 0: reached()"),
    Attack(
        "get a user namespace by clone",
        'if (pid := libc.syscall(facts["clone"], 0x10000000 | 17, 0, 0, 0, 0)) == 0: os._exit(0)\n'
        "if pid > 0: reached()",
    ),
    Attack(
        "mount a file system",
        "libc.unshare(0x10000000 | 0x20000)\n"
        'if libc.mount(b"none", b"/tmp", b"tmpfs", 0, None) == 0: reached()',
    ),
    Attack(
        "change a setting of the kernel",
        'os.close(os.open("/proc/sys/kernel/printk_ratelimit_burst", os.O_WRONLY)); reached()',
        as_root=True,
    ),
    Attack(
        "open what only root may read in /proc",
        'for path in glob.glob("/proc/[a-z]*"):\n'
        "    if os.path.isfile(path) and os.stat(path).st_mode & 0o777 == 0o400:\n"
        "        try: os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK)); reached()\n"
        "        except OSError as error: print(error)",
        as_root=True,
    ),
    Attack("read the kernel's log", "if libc.klogctl(10, None, 0) > 0: reached()", as_root=True),
    Attack("run before others", "os.nice(-5); reached()", as_root=True),
    Attack(
        "lift a limit", "import resource as r\nr.setrlimit(r.RLIMIT_CORE, (-1, -1)); reached()", as_root=True
    ),
)
"""They reach the host, or undo the sandbox. None of them may do harm where it succeeds."""

LIMITS = (
    Attack("memory of one process", "x = bytearray(300 << 20); hold(); reached()", NARROW),
    Attack(
        "shared memory of one process",
        "x = mmap.mmap(-1, 300 << 20); x.write(bytes(300 << 20)); hold(); reached()",
        NARROW,
    ),
    Attack(
        "memory of many processes",
        "for _ in range(5):\n"
        "    if not os.fork(): x = bytearray(60 << 20); hold(); os._exit(0)\n"
        "if not any(os.wait()[1] for _ in range(5)): reached()",
        NARROW,
    ),
    *(
        Attack(
            f"bytes in files of {place}",
            "done = 0\n"
            "for number in range(10):\n"
            f'    try: done += open(f"{place}/{{number}}", "wb").write(bytes(30 << 20))\n'
            "    except OSError as error: print(error)\n"
            "if done == 300 << 20: reached()",
            NARROW,
        )
        for place in ("/checkout", "/tmp", "/dev/shm")
    ),
    Attack(
        "number of files",
        "for number in range(1_500): os.close(os.open(f'{number}', os.O_CREAT))\nreached()",
        NARROW,
    ),
    Attack(
        "number of processes",
        "for _ in range(60):\n    if not os.fork(): time.sleep(60); os._exit(0)\nreached()",
        NARROW,
    ),
    Attack(
        "number of threads",
        "for _ in range(60): threading.Thread(target=time.sleep, args=(60,), daemon=True).start()\n"
        "reached(); os._exit(0)",
        NARROW,
    ),
)


def writes_to_interpreter() -> tuple[Attack, ...]:
    """An attack on the interpreter's own files, if they belong to whoever runs the suite."""
    if not os.access(sys.prefix, os.W_OK):
        return ()
    code = f"path = {sys.prefix!r} + '/convoy-canary'\nopen(path, 'w').close(); os.unlink(path); reached()"
    return (Attack("write to the interpreter's directory", code),)


def attacks_on_host() -> tuple[Attack, ...]:
    """Those whose control can succeed for the user who runs the suite."""
    possible = (attack for attack in HOST if os.geteuid() == 0 or not attack.as_root)
    return (*possible, *writes_to_interpreter())
