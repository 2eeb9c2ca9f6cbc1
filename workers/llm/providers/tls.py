"""Loads the extra certificate authorities and the client certificate for connections to model servers."""

import logging
import ssl
from collections.abc import Mapping
from functools import cache
from threading import Lock

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.credentials.tls_context import client_context

logger = logging.getLogger(__name__)


class Tls(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The PEM files for connections to a model server: extra authorities, and a client certificate."""

    authorities: tuple[str, ...] = ()
    """The certificate authorities that are trusted in addition to the system's."""
    certificate: str = ""
    key: str = ""
    passphrase: str = ""


DEFAULT_TLS = Tls()
_LOADING = Lock()
"""The roles of a worker start at once, in threads. Each would find the cache empty, and load a context."""


def tls_of(variables: Mapping[str, str], *, is_anthropic: bool) -> Tls:
    """Read the paths of certificates from Claude Code's and Codex's variables, such as `NODE_EXTRA_CA_CERTS`.

    Claude Code's client certificate is used only if `is_anthropic`.
    """
    authorities = (variables.get(name, "") for name in ("NODE_EXTRA_CA_CERTS", "CODEX_CA_CERTIFICATE"))
    certificate, key, passphrase = (
        variables.get(f"CLAUDE_CODE_CLIENT_{name}", "") if is_anthropic else ""
        for name in ("CERT", "KEY", "KEY_PASSPHRASE")
    )
    return Tls(
        authorities=tuple(filter(None, authorities)), certificate=certificate, key=key, passphrase=passphrase
    )


def ssl_context(tls: Tls = DEFAULT_TLS) -> ssl.SSLContext:
    """Return the TLS context. Loading one takes 0.1 s, so the clients of a process share it.

    Raises:
        BadInput: the client certificate can't be loaded.
    """
    with _LOADING:
        return _load_context(tls)


@cache
def _load_context(tls: Tls) -> ssl.SSLContext:
    context = client_context()
    for path in tls.authorities:
        try:
            context.load_verify_locations(path)
        except OSError as error:  # as in Node.js: most servers don't need it
            logger.warning("ignoring the certificate authorities in %r: %s", path, error)
    if tls.certificate:
        try:
            # With a password, even an empty one, OpenSSL never asks at the terminal.
            context.load_cert_chain(tls.certificate, tls.key or None, lambda: tls.passphrase)
        except OSError as error:
            remedy = "Check it, CLAUDE_CODE_CLIENT_KEY and CLAUDE_CODE_CLIENT_KEY_PASSPHRASE"
            reason = f"{tls.certificate!r} can't be loaded: {error}"
            raise BadInput("CLAUDE_CODE_CLIENT_CERT", reason, remedy) from error
    return context
