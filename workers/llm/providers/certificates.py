"""The certificates of authorities, loaded once for all HTTP clients of a process: that takes 0.1 s."""

import ssl
from functools import cache

import httpx2


@cache
def trusted() -> ssl.SSLContext:
    """What httpx trusts by default, also by SSL_CERT_FILE and SSL_CERT_DIR."""
    return httpx2.create_ssl_context()
