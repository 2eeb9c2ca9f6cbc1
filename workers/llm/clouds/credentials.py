"""Credentials that expire: those of a cloud, or the key that a user's command prints."""

import asyncio
import os
import shlex
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from importlib.util import find_spec

import msgspec

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.credentials.redact import add_secret
from codeconvoy.workers.credentials.token_command import (
    CACHE_SECONDS,
    RenewedToken,
    TokenCommandFailed,
    run_token_command,
)

LOGIN_SECONDS = 180.0
"""The time limit of a login command, in seconds."""
LOGIN_PAUSE_SECONDS = 600.0
"""The fewest seconds between two runs of a login command. It may open a browser."""
_MODULES = {"aws": ("botocore",), "google": ("google.auth", "requests"), "azure": ("azure.identity",)}
"""The modules of each extra."""
_REMEDIES = {
    "aws": "Run `aws sso login`, or set AWS_PROFILE, AWS_ACCESS_KEY_ID or AWS_BEARER_TOKEN_BEDROCK",
    "google": "Run `gcloud auth application-default login`, or set GOOGLE_APPLICATION_CREDENTIALS",
    "azure": "Run `az login`, or set ANTHROPIC_FOUNDRY_API_KEY",
}


class TokenSource(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How expiring credentials for a model server are obtained: by a cloud's library or a command."""

    setting: str
    """Names the source in errors."""
    library: str = ""
    """The extra whose library finds the credentials; empty if `command` prints a token."""
    command: str = ""
    """A shell command. With the library `aws` it is optional, and prints AWS keys."""
    login: str = ""
    """A shell command that renews an expired session."""
    seconds: float = CACHE_SECONDS
    environment: Mapping[str, str] = {}
    """Variables of the commands, in addition to those of this process."""


class AccessGrant(msgspec.Struct, frozen=True, kw_only=True):
    """Short-lived credentials for a model server: a bearer token, or a set of AWS keys."""

    token: str = ""
    """A bearer token, or the session token that belongs to AWS keys."""
    access_key: str = ""
    secret_key: str = ""
    project: str = ""
    quota_project: str = ""
    printed: str = ""
    """The command's output, from which the other fields were parsed."""

    def __repr__(self) -> str:
        return "AccessGrant()"


def check_extra(extra: str, field: str, needed_for: str) -> None:
    """Raise `BadInput` unless the libraries of the pip extra `aws`, `google` or `azure` are installed.

    The libraries are only looked up, not imported.
    """
    for module in _MODULES[extra]:
        with suppress(ModuleNotFoundError):  # its parent package is missing
            if find_spec(module) is not None:
                continue
        remedy = f"Install codeconvoy with the extra {extra!r}: pip install 'codeconvoy[{extra}]'"
        raise BadInput(field, f"{needed_for} needs the library {module!r}, which is not installed", remedy)


class RenewedCredentials:
    """Caches the credentials from a `TokenSource`, and obtains new ones when they are old or refused."""

    def __init__(self, source: TokenSource) -> None:
        self._source = source
        self._token = RenewedToken(self._obtain, source.seconds)
        self._login_lock = threading.Lock()
        self._next_login = float("-inf")

    async def get(self, refused: AccessGrant | None = None) -> AccessGrant:
        """Return the current credentials. Pass those that the server has just `refused`, to get newer ones.

        If the result equals `refused`, there are no newer ones.

        Raises:
            Unavailable: no credentials can be obtained.
        """
        stale = refused.printed if refused else ""
        printed = await self._token.get_async(stale)
        if printed == stale and await asyncio.to_thread(self._log_in):
            printed = await self._token.get_async(stale)
        return self._read(printed)

    def _read(self, printed: str) -> AccessGrant:
        if not self._source.library:
            return AccessGrant(token=printed, printed=printed)
        return msgspec.structs.replace(decoding.from_json(printed, type=AccessGrant), printed=printed)

    def _obtain(self) -> str:
        try:
            printed = self._run()
        except Unavailable:
            if not self._log_in():
                raise
            printed = self._run()
        grant = self._read(printed)
        add_secret(grant.token)
        add_secret(grant.secret_key)
        return printed

    def _run(self) -> str:
        source = self._source
        if not source.library:
            return run_token_command(source.command, source.setting, self._environment())
        printer = [sys.executable, "-P", "-m", f"{__package__}.print_credentials", source.library]
        command = shlex.join([*printer, *filter(None, [source.command])])
        try:
            return run_token_command(command, source.setting, self._environment())
        except Unavailable as error:
            printed = error.errors if isinstance(error, TokenCommandFailed) else ""
            reason = (printed or error.reason).rstrip(".")
            raise Unavailable(source.setting, reason, _REMEDIES[source.library]) from None

    def _log_in(self) -> bool:
        """Run the login command if it is due. Return whether that, or another caller's run, has ended."""
        if not self._source.login:
            return False
        was_due = time.monotonic() >= self._next_login
        with self._login_lock:
            if time.monotonic() >= self._next_login:
                command = f"({self._source.login}\n) >&2; echo ended"
                with suppress(Unavailable):  # the credentials that are still missing are the error
                    run_token_command(command, self._source.setting, self._environment(), LOGIN_SECONDS)
                self._next_login = time.monotonic() + LOGIN_PAUSE_SECONDS
        return was_due

    def _environment(self) -> Mapping[str, str]:
        return {**os.environ, **self._source.environment}
