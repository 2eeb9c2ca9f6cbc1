"""The certificate authorities that a sandbox trusts.

To add a login to a request over HTTPS, or to check that it is a download, the worker must be the other end of
that connection. Such a sandbox also trusts an authority of the worker's, whose key stays in that process.
"""

import contextlib
import os
import re
import ssl
import warnings
from collections.abc import Sequence
from functools import cached_property, lru_cache
from pathlib import Path
from threading import Lock

lazy import trustme
lazy from cryptography import x509
lazy from cryptography.hazmat.primitives.serialization import PrivateFormat, pkcs12

from codeconvoy.workers.credentials.tls_context import client_context
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess

JAVA_PASSWORD = "changeit"
"""The password of Java's trust store. Java requires one, although the store holds nothing secret."""
_KEPT_CONTEXTS = 32
_KEPT_SETS = 4
_PARSING = Lock()
_SYSTEM_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # the only one on Fedora 44
    "/etc/ssl/cert.pem",
)
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[\w\s+/=]+-----END CERTIFICATE-----")


class Certificates:
    """The certificate authorities that a sandbox trusts: from PEM files, and if needed the worker's own."""

    def __init__(self, files: Sequence[bytes], has_authority: bool) -> None:
        # Only certificates are copied: a PEM file may hold a private key too.
        self._trusted = list(dict.fromkeys(found for file in files for found in _CERTIFICATE.findall(file)))
        self._own: list[bytes] = []
        self.as_server = lru_cache(_KEPT_CONTEXTS)(self._issue)
        """Returns the context for the worker's end of a connection that is meant for a host."""
        self.has_authority = has_authority
        if self.has_authority:
            self._authority = trustme.CA(organization_name="codeconvoy", organization_unit_name="one worker")
            self._own.append(self._authority.cert_pem.bytes())

    def _issue(self, host: str) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._authority.issue_cert(host).configure_cert(context)
        return context

    @cached_property
    def as_client(self) -> ssl.SSLContext:
        """The TLS context of the worker's own connections to mirrors."""
        return client_context(b"\n".join(self._trusted).decode())

    def bundle(self) -> bytes:
        return b"".join(certificate + b"\n" for certificate in (*self._trusted, *self._own))

    @cached_property
    def java_store(self) -> bytes:
        entries = []
        for number, text in enumerate((*self._trusted, *self._own)):
            # Some old authorities break today's rules of X.509.
            with contextlib.suppress(ValueError), warnings.catch_warnings(action="ignore"):
                entries.append(pkcs12.PKCS12Certificate(x509.load_pem_x509_certificate(text), b"%d" % number))
        # The password is public, so stretching it would only slow the start of an agent.
        encryption = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(1).build(JAVA_PASSWORD.encode())
        return pkcs12.serialize_java_truststore(entries, encryption)


def certificates_for(web: WebAccess, *, decrypts_all: bool = False) -> Certificates:
    """Return the system's authorities and those of the user's tool settings, as their files are now."""
    paths = (*_SYSTEM_BUNDLES, *web.certificates)
    files = tuple(Path(path).read_bytes() for path in paths if os.access(path, os.R_OK))
    adds_logins = any(mirror.authorization and mirror.origin.scheme == "https" for mirror in web.mirrors)
    with _PARSING:
        return _shared(files, decrypts_all or adds_logins)


@lru_cache(_KEPT_SETS)
def _shared(files: tuple[bytes, ...], has_authority: bool) -> Certificates:
    """Parse the files once for all sandboxes: it would be the worker's largest cost in starting an agent."""
    return Certificates(files, has_authority)
