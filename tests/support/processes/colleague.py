"""A second user of this machine, without the test's files and variables. Needs the marker `second_user`."""

import os
import subprocess

from tests.support.runner.ordinary_user import UID
from tests.support.waits import WAIT_SECONDS

_AS_COLLEAGUE = (
    ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups")
    if os.geteuid() == 0
    else ("unshare", "--map-auto", "--map-root-user", "--setuid=1", "--setgid=1")
)
"""An ordinary developer becomes one of the ids that /etc/subuid has for them."""
_ASK = 'exec 3<>"/dev/tcp/127.0.0.1/$0" && echo connected && { cat >&3; dd bs=64k count=1 <&3; }'


def ask_as_colleague(port: int, request: bytes) -> bytes:
    """Send a request to a port of the loopback. Return the start of the answer; empty if it was closed."""
    return ask(port, request, _AS_COLLEAGUE)


def ask(port: int, request: bytes, prefix: tuple[str, ...] = ()) -> bytes:
    """The same as `ask_as_colleague`, by default as the test's own user."""
    done = subprocess.run(
        (*prefix, "/bin/bash", "-c", f"PATH={os.defpath}; {_ASK}", str(port)),
        input=request,
        capture_output=True,
        cwd="/",
        env={"PATH": os.environ["PATH"]},
        timeout=WAIT_SECONDS,
    )
    assert done.stdout.startswith(b"connected\n"), done.stderr
    return done.stdout.removeprefix(b"connected\n")
