"""What the launcher measures many times a second, if no cgroup holds a command's limits."""

import os
import subprocess
import sys

from codeconvoy.workers.sandbox.launcher import process_usage as usage
from tests.support.processes.fleets import until

MEGABYTE = 1024**2
FIRST_THREAD_ENDS = """
import ctypes, os, sys, threading, time
held = b"x" * (50 << 20)
def wait():
    while "State:\\tZ" not in open(f"/proc/{os.getpid()}/status").read():
        time.sleep(0.01)
    print(flush=True)
    sys.stdin.read()
    os._exit(0)
for target in (*[threading.Event().wait] * 19, wait):
    threading.Thread(target=target).start()
ctypes.CDLL(None).pthread_exit(None)
"""
SPAWNS = """
import os, sys
held = b"x" * (50 << 20)
# The child waits at the pipe, before its exec.
opens = (os.POSIX_SPAWN_OPEN, 3, sys.argv[1], os.O_RDONLY, 0)
os.posix_spawn("/bin/true", ["true"], {}, file_actions=[opens])
"""


def test_a_child_that_has_not_started_its_program_does_not_double_the_memory(tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with subprocess.Popen(["sh", "-c", '"$@"; exit', "sh", sys.executable, "-c", SPAWNS, pipe]) as shell:
        try:
            until(lambda: len([*usage.descendants(shell.pid)]) == 2, "the child is there")
            used = usage.measure([shell.pid], 80 * MEGABYTE)
        finally:
            pipe.write_text("")
    assert 50 * MEGABYTE < used.memory_bytes < 80 * MEGABYTE


def test_memory_is_read_from_one_living_thread_of_a_process(monkeypatch):
    read = usage._read
    paths = []
    monkeypatch.setattr(usage, "_read", lambda path: paths.append(path) or read(path))
    argv = ["sh", "-c", '"$@"; exit', "sh", sys.executable, "-c", FIRST_THREAD_ENDS]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        assert shell.stdout.readline()
        used = usage.measure([shell.pid], 1000 * MEGABYTE)
    assert used.threads == 21
    assert 50 * MEGABYTE < used.memory_bytes < 100 * MEGABYTE
    assert [os.path.basename(path) for path in paths].count("status") == 2
