"""A company's root certificate is verified as curl does it."""

import ssl
from contextlib import suppress

import pytest
import trustme
from cryptography import x509

from codeconvoy.workers.forge import connect
from codeconvoy.workers.llm.providers.tls import Tls, ssl_context
from codeconvoy.workers.sandbox.certificates import Certificates


@pytest.fixture
def company(tmp_path, monkeypatch):
    """An authority whose `CA:TRUE` is not critical. SSL_CERT_FILE names it."""
    add = x509.CertificateBuilder.add_extension
    with monkeypatch.context() as patch:
        patch.setattr(
            x509.CertificateBuilder, "add_extension", lambda self, one, critical: add(self, one, False)
        )
        authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "company.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "company.pem"))
    return authority


def shake_hands(context, certificate):
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    certificate.configure_cert(serving)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(down, up, server_hostname="a.test")
    for end in (client, serving.wrap_bio(up, down, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    client.do_handshake()


@pytest.mark.parametrize("purpose", ["downloads", "models", "forges"])
def test_a_root_without_a_critical_constraint_is_accepted_and_nothing_else(company, tmp_path, purpose):
    context = {
        "downloads": lambda: Certificates([company.cert_pem.bytes()], has_authority=False).as_client,
        "models": lambda: ssl_context(Tls(authorities=(str(tmp_path / "company.pem"),))),
        "forges": connect._ssl_context.__wrapped__,
    }[purpose]()
    shake_hands(context, company.issue_cert("a.test"))
    for wrong in (company.issue_cert("b.test"), trustme.CA().issue_cert("a.test")):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(context, wrong)
