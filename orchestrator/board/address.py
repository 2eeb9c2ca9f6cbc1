"""Opens the port of a board, and publishes its link. Every `convoy run` imports this, so it loads fast."""

import secrets
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote

import msgspec

from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec

LOOPBACK = "127.0.0.1"
LINK_FILE = "board.json"
_ANY_ADDRESS = ("0.0.0.0", "::")


class BoardLink(msgspec.Struct, frozen=True):
    """The address of a board for its user."""

    origin: str
    token: str
    """Empty if the user has chosen the token: it is then never printed."""

    def to(self, path: str = "/") -> str:
        """Return the URL of a page."""
        return self.origin + path + (f"?token={quote(self.token)}" if self.token else "")


@dataclass(frozen=True, slots=True)
class BoardOptions:
    """What a board serves, and to whom."""

    settings: Settings
    listener: socket.socket
    link: BoardLink
    token: str = field(repr=False)
    hosts: tuple[str, ...]
    """The names that a request's `Host` may have, besides those of loopback."""
    is_read_only: bool
    provide_workers: Callable[[JobSpec], None]
    """Called in a thread before a job is submitted. It raises if the fleet would not finish the job."""


@contextmanager
def listening(
    settings: Settings,
    provide_workers: Callable[[JobSpec], None] = lambda spec: None,
    *,
    host: str = LOOPBACK,
    port: int = 0,
    allowed_hosts: tuple[str, ...] = (),
    is_read_only: bool = False,
) -> Iterator[BoardOptions]:
    """Listen on a port; 0 is a free one. Connections wait there until the board is served.

    Raises:
        BadInput: the address can't be used.
    """
    try:
        listener = socket.create_server(
            (host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET
        )
    except (OSError, UnicodeError, TypeError) as error:
        reason = f"can't listen on {host!r}, port {port}: {getattr(error, 'strerror', None) or error}"
        raise BadInput("board", reason, "Give another --host or --port (0: a free one)") from error
    with listener:
        name = "localhost" if host in _ANY_ADDRESS else f"[{host}]" if ":" in host else host
        chosen = settings.board_token.get_secret_value() if settings.board_token else ""
        token = chosen or secrets.token_hex(16)
        link = BoardLink(f"http://{name}:{listener.getsockname()[1]}", "" if chosen else token)
        yield BoardOptions(
            settings, listener, link, token, (host, *allowed_hosts), is_read_only, provide_workers
        )


@contextmanager
def announced(options: BoardOptions) -> Iterator[None]:
    """Keep the board's link in the directory of a local fleet, for its owner only, so that `convoy run`
    prints it. Nothing is written if there is no such directory, or another board is announced there."""
    path = options.settings.data / LINK_FILE
    try:
        path.touch(mode=0o600)
        file = path.open("r+b")
    except OSError:
        yield
        return
    with file:
        if is_ours := lock(file):
            file.truncate()
            file.write(msgspec.json.encode(options.link))
            file.flush()
        try:
            yield
        finally:
            if is_ours:
                path.unlink(missing_ok=True)


def announced_link(data: Path) -> BoardLink | None:
    """Return the link of the board that runs for the fleet in this directory, if there is one."""
    with suppress(OSError, msgspec.DecodeError):  # it is just starting or stopping
        if is_locked(data / LINK_FILE):
            return msgspec.json.decode((data / LINK_FILE).read_bytes(), type=BoardLink)
    return None
