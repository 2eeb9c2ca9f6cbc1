"""The system's certificate authorities are found where each distribution keeps them."""

import pytest
import trustme

from codeconvoy.workers.sandbox import certificates
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess


@pytest.mark.parametrize(
    "bundle", ["etc/ssl/certs/ca-certificates.crt", "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"]
)
def test_a_companys_authority_is_trusted_beside_the_systems(tmp_path, monkeypatch, bundle):
    moved = [f"{tmp_path}{path}" for path in certificates._SYSTEM_BUNDLES]
    monkeypatch.setattr(certificates, "_SYSTEM_BUNDLES", moved)
    public = tmp_path / bundle
    company = tmp_path / "company.pem"
    public.parent.mkdir(parents=True)
    for path in (public, company):
        path.write_bytes(trustme.CA().cert_pem.bytes())
    found = certificates.certificates_for(WebAccess(certificates=(str(company),)))
    assert found.bundle() == public.read_bytes() + company.read_bytes()


def test_sandboxes_share_their_certificates_until_a_file_changes(tmp_path):
    company = tmp_path / "company.pem"
    trustme.CA().cert_pem.write_to_path(company)
    web = WebAccess(certificates=(str(company),))
    first = certificates.certificates_for(web, decrypts_all=True)
    assert certificates.certificates_for(web, decrypts_all=True) is first
    assert not certificates.certificates_for(web).has_authority
    trustme.CA().cert_pem.write_to_path(company)
    assert company.read_bytes() in certificates.certificates_for(web, decrypts_all=True).bundle()
