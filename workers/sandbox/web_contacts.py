"""Records which servers a sandbox's proxy has reached."""

from dataclasses import dataclass, field

_MAX_SERVERS = 1000


@dataclass(slots=True)
class WebContacts:
    """The addresses of servers, by the result of the latest connection to each."""

    reached: set[str] = field(default_factory=set)
    unreached: set[str] = field(default_factory=set)
    mirrors: set[str] = field(default_factory=set)
    """The unreached servers that the worker's settings name."""

    def note_success(self, address: str) -> None:
        self.unreached.discard(address)
        self.mirrors.discard(address)
        if len(self.reached) < _MAX_SERVERS:
            self.reached.add(address)

    def note_failure(self, address: str, *, is_mirror: bool) -> None:
        self.reached.discard(address)
        if len(self.unreached) < _MAX_SERVERS:
            self.unreached.add(address)
            if is_mirror:
                self.mirrors.add(address)
