"""Makes the TLS context with which codeconvoy reaches mirrors, model servers and forges."""

import ssl

lazy import httpx2


def client_context(authorities: str = "") -> ssl.SSLContext:
    """Return a context that trusts the authorities in a PEM text, or else the machine's.

    It verifies as curl and Node.js do. Python's strict mode refuses the root certificates of some companies'
    proxies, such as Zscaler's, whose `CA:TRUE` is not marked as critical.
    """
    context = ssl.create_default_context(cadata=authorities) if authorities else httpx2.create_ssl_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
