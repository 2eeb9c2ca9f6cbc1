"""Decides which addresses of the internet a sandbox may reach."""

import asyncio
import contextlib
import ipaddress
import socket
from collections.abc import Collection, Iterator, Sequence

import psutil

WEB_PORTS = (80, 443)
"""The ports that can be reached outside. Brokers and stores listen on others."""
_GLOBAL_IPV6 = ipaddress.ip_network("2000::/3")

type _Address = ipaddress.IPv4Address | ipaddress.IPv6Address


async def permitted_address(
    host: str, port: int, refused: Collection[str], *, by_proxy: bool = False
) -> str | None:
    """Return the address to connect to for a sandbox; None if it may not reach this host or port.

    Args:
        host: a name or an address.
        refused: hosts that are not reached, by whatever name.
        by_proxy: the worker's own proxy makes the connection. Often only that proxy can resolve public names.

    Raises:
        OSError: no name server answers, as when the network is down.
    """
    if port not in WEB_PORTS or host.rstrip(".") in refused:
        return None
    here = set(_own_addresses())
    for name in refused:
        with contextlib.suppress(OSError):  # it has no address now
            here.update(await _look_up(name))
    try:
        resolved = await _look_up(host)
    except OSError as error:
        if error.errno == socket.EAI_AGAIN and not by_proxy:
            raise
        if by_proxy and "." in host.strip("."):
            return host
        return None
    return choose_address(resolved, here)


def choose_address(resolved: Sequence[_Address], refused: Collection[_Address]) -> str | None:
    """Return the first of a host's addresses that is public and not refused."""
    return next((str(address) for address in resolved if is_public(address) and address not in refused), None)


def may_be_public(host: str, port: int) -> bool:
    """Return whether `permitted_address` could allow a server, as far as that is known without a look-up."""
    with contextlib.suppress(ValueError):  # it is a name
        return port in WEB_PORTS and is_public(ipaddress.ip_address(host))
    return port in WEB_PORTS and host.rstrip(".").rpartition(".")[2] != "localhost"


def is_public(address: _Address) -> bool:
    """Return whether an address belongs to the internet, and to no network behind a router or gateway."""
    if isinstance(address, ipaddress.IPv6Address):
        # The others translate to IPv4, to any address of it.
        return address in _GLOBAL_IPV6 and address.is_global and not (address.teredo or address.sixtofour)
    return address.is_global and not address.is_multicast


async def _look_up(host: str) -> Sequence[_Address]:
    results = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [ipaddress.ip_address(str(address[0]).split("%")[0]) for *_, address in results]


def _own_addresses() -> Iterator[_Address]:
    """Yield the internet addresses of this machine."""
    for addresses in psutil.net_if_addrs().values():
        for address in addresses:
            if address.family in (socket.AF_INET, socket.AF_INET6):
                yield ipaddress.ip_address(address.address.split("%")[0])
