"""Finds out whether a TCP connection comes from this user. It guards ports that can't ask for a password."""

import ipaddress
import os
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol

_TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
"""Linux lists the sockets of this network namespace here, each with its user."""


class _Accepted(Protocol):
    def getsockname(self) -> Any: ...

    def getpeername(self) -> Any: ...


def is_own_connection(accepted: _Accepted) -> bool:
    """Return whether a process of this user holds the other end of an accepted IPv4 connection."""
    try:
        client = _spellings(*accepted.getpeername())
        server = _spellings(*accepted.getsockname())
    except OSError:  # the client has gone
        return False
    for table, local, remote in zip(_TABLES, client, server, strict=True):
        with suppress(FileNotFoundError):  # there may be no IPv6
            if _has_own_socket(table.read_text(), local, remote):
                return True
    return False


def _spellings(host: str, port: int) -> tuple[str, str]:
    """Return an address as each table has it. Java connects to IPv4 addresses with sockets of IPv6."""
    plain = socket.inet_aton(host)
    mapped = ipaddress.IPv6Address(f"::ffff:{host}").packed
    return f"{_as_words(plain)}:{port:04X}", f"{_as_words(mapped)}:{port:04X}"


def _as_words(address: bytes) -> str:
    return "".join(f"{word:08X}" for (word,) in struct.iter_unpack("=I", address))


def _has_own_socket(table: str, local: str, remote: str) -> bool:
    for line in table.splitlines():
        if f" {local} {remote} " in line:
            user, _, inode = line.split()[7:10]
            # A closed socket has no inode, and is listed as root's.
            return inode != "0" and int(user) == os.geteuid()
    return False
