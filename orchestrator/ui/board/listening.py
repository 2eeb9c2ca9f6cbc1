"""Opens the port of a board, and writes the board's link to a file for other commands.

Every `convoy run` imports this module, so its imports have to stay fast.
"""

import logging
import secrets
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import IO, Annotated
from urllib.parse import quote

import msgspec

from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text import decoding

LOOPBACK = "127.0.0.1"
LINK_FILE = "board.json"
PREFERRED_LINK_FILE = "preferred-board.json"
"""For `convoy board`. Its user has it open, and the fleet's own board does not know its applications."""
_ANY_ADDRESS = ("0.0.0.0", "::")


class BoardLink(msgspec.Struct, frozen=True):
    origin: str
    token: str
    """Empty if the user has chosen the token: it is then never printed."""

    def to(self, path: str = "/") -> str:
        return self.origin + path + (f"?token={quote(self.token)}" if self.token else "")


@dataclass(frozen=True, slots=True)
class BoardOptions:
    settings: Settings
    listener: socket.socket
    link: BoardLink
    token: str = field(repr=False)
    hosts: tuple[str, ...]
    """The names that a request's `Host` may have, besides those of loopback."""
    is_read_only: bool
    check_job: Callable[[JobSpec], None]
    """Raises if this board may not start a job."""
    on_note: Callable[[str], None]
    """Gets the notes and warnings of starting a job."""
    on_use: Callable[[], None] = lambda: None
    """Called, in the board's thread, whenever a visitor with the token does something."""

    @property
    def is_personal(self) -> bool:
        """Whether the board listens only on loopback, so that its visitor is the user who runs it."""
        return all(host in (LOOPBACK, "localhost", "::1") for host in self.hosts)


def allow_job(spec: JobSpec) -> None:
    pass


@contextmanager
def listening(
    settings: Settings,
    check_job: Callable[[JobSpec], None] = allow_job,
    *,
    on_note: Callable[[str], None] = logging.getLogger(__name__).info,
    host: str = LOOPBACK,
    port: int = 0,
    allowed_hosts: tuple[str, ...] = (),
    is_read_only: bool = False,
) -> Iterator[BoardOptions]:
    """Open the board's socket, choose its token, and yield the `BoardOptions` for serving it.

    `port` 0 means any free port. Connections wait on the socket until the board is served. The board of a
    local fleet gets its previous port and token back if possible.

    Raises:
        BadInput: the address can't be used.
    """
    if settings.published_ports and (host, port) != (LOOPBACK, 0):
        reason = "this container publishes only ports of its own choice, on your loopback"
        raise BadInput("board", reason, "Leave out --host and --port")
    with ExitStack() as stack:
        # Boards with other options have other users, who must not share a token.
        file = _open_address_file(settings.data, f"{host} {port} {allowed_hosts} {is_read_only}", stack)
        listener, own_token = _listen_again(file, host, port, settings.published_ports)
        stack.enter_context(listener)
        if host in _ANY_ADDRESS:
            name = "localhost"
        elif ":" in host:
            name = f"[{host}]"
        else:
            name = host
        chosen = settings.board_token.get_secret_value() if settings.board_token else ""
        token = chosen or own_token
        link = BoardLink(f"http://{name}:{listener.getsockname()[1]}", "" if chosen else token)
        yield BoardOptions(
            settings, listener, link, token, (host, *allowed_hosts), is_read_only, check_job, on_note
        )


def listen_for_preview(settings: Settings) -> socket.socket:
    """Open a socket for the preview of a result's application, or raise `BadInput`.

    The user can reach its port on localhost. In a container, it is one of the published ports.
    """
    if not settings.published_ports:
        return _listen(LOOPBACK, 0)
    try:
        # Boards take the first ports, and want them back after a restart.
        return _listen_on_first(_ANY_ADDRESS[0], settings.published_ports[::-1])
    except BadInput as error:
        reason = "all ports that this container publishes are in use"
        raise BadInput("application", reason, "Stop another application, or a board") from error


class _Address(msgspec.Struct, frozen=True):
    port: Annotated[int, msgspec.Meta(ge=1, le=65_535)]
    token: Annotated[str, msgspec.Meta(min_length=32)]


def _open_address_file(data: Path, options: str, stack: ExitStack) -> IO[bytes] | None:
    """Lock the file with a board's last address. None if there is no local fleet, or that board runs."""
    path = data / f"board-{sha256(options.encode(errors='replace')).hexdigest()[:12]}.json"
    try:
        path.touch(mode=0o600)
        file = stack.enter_context(path.open("r+b", buffering=0))
    except OSError:
        return None
    if lock(file):
        return file
    return None


def _listen_again(
    file: IO[bytes] | None, host: str, port: int, published: Sequence[int]
) -> tuple[socket.socket, str]:
    """Return a listener and a token: those in the file if possible, else new ones, which it then holds."""
    if published:  # an engine forwards them to the container's interface, not to its loopback
        host = _ANY_ADDRESS[0]
    if file is not None:
        with suppress(msgspec.DecodeError, BadInput):
            last = decoding.from_json(file.read(), type=_Address)
            if not published or last.port in published:
                return _listen(host, last.port), last.token
    # A program that has taken the old port may have got the old token from a browser.
    listener = _listen_on_first(host, published or (port,))
    token = secrets.token_hex(16)
    if file is not None:
        with suppress(OSError):  # on a full disk, the next board has another address
            file.truncate(file.seek(0))
            file.write(msgspec.json.encode(_Address(listener.getsockname()[1], token)))
    return listener, token


def _listen_on_first(host: str, ports: Sequence[int]) -> socket.socket:
    for port in ports[:-1]:
        with suppress(BadInput):
            return _listen(host, port)
    return _listen(host, ports[-1])


def _listen(host: str, port: int) -> socket.socket:
    try:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        return socket.create_server((host, port), family=family)
    except (OSError, UnicodeError, TypeError) as error:
        reason = f"can't listen on {host!r}, port {port}: {getattr(error, 'strerror', None) or error}"
        raise BadInput("board", reason, "Give another --host or --port (0: a free one)") from error


@contextmanager
def announced(options: BoardOptions, name: str = LINK_FILE) -> Iterator[None]:
    """Write the board's link to the file `name` in the fleet's data directory, until the block ends.

    `convoy run` prints the link from there. Only the user can read the file. Nothing is written if there is
    no such directory, or if another board holds the file's lock.
    """
    path = options.settings.data / name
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
    """Return the link that a running board has written to the fleet's directory `data`, if any."""
    for path in (data / PREFERRED_LINK_FILE, data / LINK_FILE):
        with suppress(OSError, msgspec.DecodeError):  # it is just starting or stopping
            if is_locked(path):
                return decoding.from_json(path.read_bytes(), type=BoardLink)
    return None
