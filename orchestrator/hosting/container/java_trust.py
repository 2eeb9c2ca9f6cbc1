"""Gives the installed JDK the user's certificate authorities. Java ignores the variables that name them."""

import warnings
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import NoEncryption, pkcs12


def write_trust_store(prefix: Path, bundle: str) -> None:
    """Have the JDK of a conda prefix trust a PEM bundle; if that is empty, its own authorities again."""
    for folder in filter(Path.is_dir, (prefix / "lib/jvm/lib/security", prefix / "jre/lib/security")):
        store = folder / "jssecacerts"  # Java prefers it to `cacerts`
        if not bundle:
            store.unlink(missing_ok=True)
            continue
        with warnings.catch_warnings(action="ignore"):  # about the serial numbers of old authorities
            certificates = x509.load_pem_x509_certificates(bundle.encode())
        entries = [
            pkcs12.PKCS12Certificate(certificate, str(number).encode())
            for number, certificate in enumerate(certificates)
        ]
        store.write_bytes(pkcs12.serialize_java_truststore(entries, NoEncryption()))
