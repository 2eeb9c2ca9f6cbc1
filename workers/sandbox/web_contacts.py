"""Records which servers a sandbox's proxy has reached."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

OUTAGE_STATUSES = (429, 502, 503, 504)
_MAX_SERVERS = 1000
_MAX_PROBES = 20


@dataclass(slots=True)
class WebContacts:
    """The addresses of servers, by the result of the latest connection to each."""

    reached: set[str] = field(default_factory=set)
    unreached: set[str] = field(default_factory=set)
    mirrors: set[str] = field(default_factory=set)
    """The unreached servers that the worker's settings name."""
    failed_requests: set[str] = field(default_factory=set)
    """The servers that have answered with one of `OUTAGE_STATUSES`, if the proxy could read that."""
    probes: dict[str, Callable[[], Awaitable[int]]] = field(default_factory=dict)
    """For each server, a request for its root. It returns the status, or 0 if there is none."""
    failed_probes: set[str] = field(default_factory=set)
    asked: set[str] = field(default_factory=set)
    """All servers to which a connection was tried, whatever its result was."""
    refused: set[str] = field(default_factory=set)
    """The servers to which the rules for downloads have refused a request."""

    def note_request(self, address: str, *, is_refused: bool = False) -> None:
        servers = self.refused if is_refused else self.asked
        if len(servers) < _MAX_SERVERS:
            servers.add(address)

    def add_probe(self, address: str, probe: Callable[[], Awaitable[int]]) -> None:
        self.probes.pop(address, None)
        self.probes[address] = probe
        if len(self.probes) > _MAX_PROBES:  # a command fails on one of its latest servers
            del self.probes[next(iter(self.probes))]

    def note_status(self, address: str, status: int) -> None:
        if status in OUTAGE_STATUSES and len(self.failed_requests) < _MAX_SERVERS:
            self.failed_requests.add(address)

    def note_success(self, address: str) -> None:
        self.unreached.discard(address)
        self.mirrors.discard(address)
        if len(self.reached) < _MAX_SERVERS:
            self.reached.add(address)

    def note_failure(self, address: str, *, is_mirror: bool) -> None:
        self.reached.discard(address)
        self.probes.pop(address, None)
        if len(self.unreached) < _MAX_SERVERS:
            self.unreached.add(address)
            if is_mirror:
                self.mirrors.add(address)
