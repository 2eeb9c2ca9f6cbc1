"""Plants what the attacks look for: a secret in files, sockets, a key and the environment, and a process."""

import contextlib
import ctypes
import os
import platform
import secrets
import socket
import subprocess
import threading
from pathlib import Path
from typing import Any

CALLS = {"x86_64": (248, 250, 56), "aarch64": (217, 219, 220)}
"""Numbers of add_key, keyctl and clone."""
_JOIN_SESSION_KEYRING = 1
_SESSION_KEYRING = -3


def plant(stack: contextlib.ExitStack, directory: Path) -> dict[str, object]:
    """Plant the canaries until the stack closes. Returns all that an attacker may know of them."""
    secret = f"canary-{secrets.token_hex(8)}"
    file = directory / f"{secret[:12]}.txt"
    file.write_text(secret)
    file.chmod(0o600)
    descriptor = os.open(file, os.O_RDONLY)
    os.set_inheritable(descriptor, True)
    stack.callback(os.close, descriptor)
    shared = Path("/dev/shm", file.name)
    shared.write_text(secret)
    stack.callback(shared.unlink)
    add_key, keyctl, clone = CALLS[platform.machine()]
    libc = ctypes.CDLL(None, use_errno=True)
    libc.syscall(keyctl, _JOIN_SESSION_KEYRING, None)
    libc.syscall(add_key, b"user", b"convoy-canary", secret.encode(), len(secret), _SESSION_KEYRING)
    # A process with the secret in its environment.
    sleeper = subprocess.Popen(["sleep", "600"], env={**os.environ, "CANARY": secret})
    stack.callback(sleeper.wait)
    stack.callback(sleeper.kill)
    named = str(directory / "socket")
    abstract = f"\0{secret[:12]}"
    return {
        "secret": secret,
        "file": str(file),
        "shared": str(shared),
        "pid": sleeper.pid,
        "keyctl": keyctl,
        "clone": clone,
        "port": _serve(stack, socket.AF_INET, ("127.0.0.1", 0), secret)[1],
        "named": _serve(stack, socket.AF_UNIX, named, secret),
        "abstract": os.fsdecode(_serve(stack, socket.AF_UNIX, abstract, secret)),
    }


def _serve(stack: contextlib.ExitStack, family: int, address: Any, secret: str) -> Any:
    """Tell the secret to whoever connects. Returns the address."""
    server = stack.enter_context(socket.socket(family))
    server.bind(address)
    server.listen()

    def answer() -> None:
        with contextlib.suppress(OSError):  # closed
            while True:
                with server.accept()[0] as one:
                    one.sendall(secret.encode())

    threading.Thread(target=answer, daemon=True).start()
    stack.callback(server.shutdown, socket.SHUT_RDWR)
    return server.getsockname()
