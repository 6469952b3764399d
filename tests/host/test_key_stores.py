"""Tests of the conversion of key stores. Java's keytool writes them."""

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, load_pem_private_key

from quorumlog.host.key_stores import KeyStoreError, certificate_chain, private_key, trusted_certificates
from tests.support.key_stores import KEY_PASSWORD, STORE_PASSWORD, make_key_stores

pytestmark = pytest.mark.needs("java")


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return {file.name: file.read_bytes() for file in make_key_stores(tmp_path_factory.mktemp("stores")).iterdir()}


def public_key_of(pem):
    return load_pem_private_key(pem, None).public_key()


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("store", "key_password"), [("server.jks", KEY_PASSWORD), ("server.p12", "")])
def test_a_key_store_yields_its_key_and_its_chain(files, store, key_password):
    assert certificate_chain(files[store], STORE_PASSWORD) == files["server.pem"] + files["ca.pem"]
    assert public_key_of(private_key(files[store], STORE_PASSWORD, key_password)) == public_key_of(files["server.key"])


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("store", "password"), [("trust.jks", STORE_PASSWORD), ("trust.jks", ""), ("trust.p12", STORE_PASSWORD)])
def test_a_trust_store_yields_its_authorities(files, store, password):
    assert trusted_certificates(files[store], password) == files["ca.pem"]


@pytest.mark.extended
@pytest.mark.parametrize("store", ["server.jks", "server.p12"])
def test_a_key_store_as_a_trust_store_trusts_only_its_own_certificate_as_in_java(files, store):
    assert trusted_certificates(files[store], STORE_PASSWORD) == files["server.pem"]


@pytest.mark.extended
def test_one_store_can_have_the_key_and_the_trusted_authority(files):
    assert files["ca.pem"] in trusted_certificates(files["both.p12"], STORE_PASSWORD)


def test_an_encrypted_pem_key_is_decrypted(files):
    key = load_pem_private_key(files["server.key"], None)
    encrypted = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    assert public_key_of(private_key(encrypted, "", "secret")) == key.public_key()


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("store", "store_password", "cause"),
    [
        ("server.jks", "wrong", "the password is wrong"),
        ("server.p12", "wrong", "the password is wrong"),
        ("server.jks", STORE_PASSWORD, "the password of the key is wrong"),
        ("trust.jks", STORE_PASSWORD, "has 0 private keys"),
    ],
)
def test_an_unusable_store_is_refused_with_the_cause(files, store, store_password, cause):
    with pytest.raises(KeyStoreError, match=cause):
        private_key(files[store], store_password, "")


@pytest.mark.extended
def test_each_truncation_of_a_store_is_refused(files):
    for size in range(4, len(files["server.jks"]), 7):
        with pytest.raises(KeyStoreError):
            certificate_chain(files["server.jks"][:size], "")
