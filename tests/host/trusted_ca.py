"""A fixture that makes clients of an object store cheap to create. It applies to each module that imports it."""

import pytest

from tests.host.certificates import make_authority


@pytest.fixture(autouse=True)
def one_trusted_ca(monkeypatch, tmp_path):
    """A trust store with a single CA, which saves time because each of an object store's six clients parses all CAs."""
    authority = make_authority(parent=make_authority())  # its name differs from that of the CAs of the tests
    (tmp_path / "trusted.pem").write_bytes(authority.credentials("localhost", "unused").ca_pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "trusted.pem"))
    for name in ("SSL_CERT_DIR", "AWS_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
