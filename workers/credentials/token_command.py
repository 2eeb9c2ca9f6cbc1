"""Tokens that expire while a process runs, and the user's commands that print them."""

import asyncio
import re
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor, add_secret
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program

CACHE_SECONDS = 300.0
"""How long a command's token is used. Claude Code keeps that of `apiKeyHelper` for as long."""
COMMAND_SECONDS = 60.0
FAILURE_SECONDS = 2.0
"""How long a failure is cached, so that the callers who waited for a run don't each start another."""
_TOKEN = re.compile(r"[!-~]{1,16384}")
_MAX_ERROR_CHARS = 300


class TokenCommandFailed(Unavailable):
    """A command that should print a token has exited with an error."""

    def __init__(self, setting: str, status: int, errors: str, remedy: str) -> None:
        reason = f"the command has failed with {describe_status(status)}"
        super().__init__(setting, f"{reason}: {errors}" if errors else reason, remedy)
        self.errors = errors
        """The end of its stderr, on one line."""


@dataclass(eq=False, repr=False)
class RenewedToken:
    """Caches a token, and obtains another when it is old or was refused. Threads and tasks may share it.

    Nothing is obtained before the first use. Every `Redactor` of the process removes the returned tokens.
    """

    obtain: Callable[[], str]
    """Returns a new token within a time limit, or raises `Unavailable`. It may block."""
    seconds: float
    """How long a token is used."""
    clock: Callable[[], float] = time.time
    """The wall clock, since tokens also expire while the machine sleeps."""
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _latest: str | Unavailable = ""
    _until: float = float("-inf")

    def get(self, refused: str = "") -> str:
        """Return the token.

        Args:
            refused: a token that the server has just refused. It is replaced, unless another caller has done
                that already. If the result is the same token again, a retry is pointless.

        Raises:
            Unavailable: no token can be obtained.
        """
        with self._lock:
            if self.clock() >= self._until or self._latest == refused:
                self._renew()
            if isinstance(self._latest, Unavailable):
                raise self._latest
            return self._latest

    async def get_async(self, refused: str = "") -> str:
        return await asyncio.to_thread(self.get, refused)

    def _renew(self) -> None:
        try:
            token = self.obtain()
        except Unavailable as error:
            self._latest = error
            self._until = self.clock() + FAILURE_SECONDS
        else:
            add_secret(token)
            self._latest = token
            self._until = self.clock() + self.seconds


def command_token(command: str, setting: str) -> RenewedToken:
    """Return a `RenewedToken` that runs a shell command whenever it needs a new token.

    `setting` names the command in errors.
    """
    return RenewedToken(lambda: run_token_command(command, setting), CACHE_SECONDS)


def run_token_command(
    command: str, setting: str, environment: Mapping[str, str] | None = None, seconds: float = COMMAND_SECONDS
) -> str:
    """Run a user's command outside the sandbox, without a terminal, and return the token that it prints.

    Raises:
        Unavailable: it fails, takes too long, or prints something other than one token.
    """
    remedy = "Run the command in a shell: it has to print only the token, and ask nothing"
    # Not the working directory, in which a relative path could name a file of the target repository.
    directory = str(Path.home()) if Path.home().is_dir() else "/"
    try:
        result = run_program(
            ["/bin/sh", "-c", command],
            seconds,
            environment=environment,
            directory=directory,
            own_session=True,
        )
    except ProgramTimeout:  # its text quotes the command, which may hold a secret
        raise Unavailable(setting, f"the command has not ended within {seconds:g} s", remedy) from None
    except (OSError, ValueError) as error:
        raise Unavailable(setting, PATTERN_REDACTOR(f"the command can't start: {error}"), remedy) from None
    token = result.stdout.decode(errors="replace").strip()
    if result.status != 0:
        errors = Redactor(frozenset(token.split()))(result.errors)
        words = last_words("".join(filter(str.isprintable, " ".join(errors.split()))), _MAX_ERROR_CHARS)
        raise TokenCommandFailed(setting, result.status, words, remedy)
    if not _TOKEN.fullmatch(token):
        printed = "something other than one token" if token else "nothing"
        raise Unavailable(setting, f"the command has printed {printed}", remedy)
    return token
