"""Converts Java's key stores (PKCS12 and JKS) and encrypted PEM keys to the plain PEM that OpenSSL loads, in memory.

The library cryptography reads PKCS12. JKS has no well-kept library. Its numbers are big-endian:

    FEEDFEED | version: u32 = 2 | count: u32 | entries | SHA-1(password as UTF-16 | "Mighty Aphrodite" | all bytes before)

    key           1: u32 | alias: text | time: u64 | EncryptedPrivateKeyInfo: bytes | count: u32 | certificates
    trusted CA    2: u32 | alias: text | time: u64 | certificate
    certificate   type: text | DER: bytes
    text, bytes   length: u16 | UTF-8;  length: u32 | content

Functions import cryptography themselves, so that a node without certificates never loads it.
"""

import base64
import hashlib
import hmac
import io
import ssl
from dataclasses import dataclass, field
from functools import lru_cache

JKS_MAGIC = b"\xfe\xed\xfe\xed"
JCEKS_MAGIC = b"\xce\xce\xce\xce"
JKS_VERSION = 2
JKS_KEY, JKS_TRUSTED = 1, 2
JKS_SALT = b"Mighty Aphrodite"
SHA1_BYTES = 20
DER_SEQUENCE = b"\x30"
PEM_BEGIN = b"-----BEGIN "


class KeyStoreError(ValueError):
    """A key store cannot be read. The message contains no secret."""


@dataclass(slots=True)
class _Entries:
    """The content of a key store, in DER."""

    keys: list[bytes] = field(default_factory=list)  # PKCS8; in JKS still encrypted
    chain: list[bytes] = field(default_factory=list)  # of the first key, beginning with its own certificate
    trusted: list[bytes] = field(default_factory=list)


def is_key_store(content: bytes) -> bool:
    """Return whether a file's content is one of Java's binary key stores."""
    return content.startswith((JKS_MAGIC, JCEKS_MAGIC)) or (content.startswith(DER_SEQUENCE) and PEM_BEGIN not in content)


def certificate_chain(content: bytes, password: str) -> bytes:
    """Return the certificates of a store's key in PEM. Other content is returned unchanged. Raises KeyStoreError."""
    if not is_key_store(content):
        return content
    return _certificates_as_pem(_with_one_key(content, password).chain)


def trusted_certificates(content: bytes, password: str) -> bytes:
    """Return the certificates that Java trusts in a store, in PEM. Other content is returned unchanged. Raises KeyStoreError."""
    if not is_key_store(content):
        return content
    entries = _read(content, password)
    return _certificates_as_pem(entries.trusted + entries.chain[:1])


def private_key(content: bytes, store_password: str, key_password: str) -> bytes:
    """Return the private key of a store or of a PEM file, in PEM and without a password. Raises KeyStoreError.

    A PEM file is returned unchanged if its key is not encrypted, or if there is no password.
    """
    password = key_password or store_password
    if is_key_store(content):
        [key] = _with_one_key(content, store_password).keys
        return _key_as_pem(_decrypt_jks_key(key, password) if content.startswith(JKS_MAGIC) else key)
    if b"ENCRYPTED" not in content or not password:
        return content
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

    try:
        decrypted = load_pem_private_key(content, password.encode())
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise KeyStoreError("the password of the key is wrong, or its encryption is not supported") from error
    return decrypted.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _with_one_key(content: bytes, password: str) -> _Entries:
    entries = _read(content, password)
    if len(entries.keys) != 1:
        raise KeyStoreError(f"the key store has {len(entries.keys)} private keys; a node needs exactly one")
    return entries


@lru_cache(maxsize=8)  # each health check reads the expiries, and the derivation of a key takes milliseconds
def _read(content: bytes, password: str) -> _Entries:
    if content.startswith(JCEKS_MAGIC):
        raise KeyStoreError("JCEKS is not supported; `keytool -importkeystore -deststoretype PKCS12` converts it")
    return _read_jks(content, password) if content.startswith(JKS_MAGIC) else _read_pkcs12(content, password)


def _read_pkcs12(content: bytes, password: str) -> _Entries:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

    try:
        key, certificate, others = pkcs12.load_key_and_certificates(content, password.encode() or None)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise KeyStoreError("the password is wrong, or the file is neither PEM, PKCS12 nor JKS") from error
    entries = _Entries(trusted=[other.public_bytes(Encoding.DER) for other in others])
    if key is not None and certificate is not None:
        entries.keys.append(key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()))
        # PKCS12 has no order, and may contain CAs that have not signed this certificate.
        by_subject = {other.subject: other for other in others}
        while certificate is not None:
            entries.chain.append(certificate.public_bytes(Encoding.DER))
            certificate = by_subject.pop(certificate.issuer, None) if certificate.issuer != certificate.subject else None
        for issuer in entries.chain[1:]:  # Java trusts a CA of the chain only if it is also an entry of its own
            entries.trusted.remove(issuer)
    return entries


def _read_jks(content: bytes, password: str) -> _Entries:
    """Parse JKS. As in Java, the checksum is not verified without a password."""
    body, checksum = content[:-SHA1_BYTES], content[-SHA1_BYTES:]
    if password and not hmac.compare_digest(checksum, _sha1(password, JKS_SALT + body)):
        raise KeyStoreError("the password is wrong, or the key store is damaged")
    stream = io.BytesIO(body.removeprefix(JKS_MAGIC))

    def exactly(size: int) -> bytes:
        data = stream.read(size)
        if len(data) < size:
            raise KeyStoreError("the key store is incomplete")
        return data

    def number(size: int) -> int:
        return int.from_bytes(exactly(size))

    def certificate() -> bytes:
        exactly(number(2))  # its type, which is X.509
        return exactly(number(4))

    if number(4) != JKS_VERSION:
        raise KeyStoreError(f"only version {JKS_VERSION} of JKS is supported")
    entries = _Entries()
    for _ in range(number(4)):
        kind = number(4)
        exactly(number(2) + 8)  # the alias and the time
        if kind == JKS_KEY:
            entries.keys.append(exactly(number(4)))
            chain = [certificate() for _ in range(number(4))]
            entries.chain = entries.chain or chain
        elif kind == JKS_TRUSTED:
            entries.trusted.append(certificate())
        else:
            raise KeyStoreError(f"the key store has an entry of the unknown kind {kind}")
    return entries


def _decrypt_jks_key(key_info: bytes, password: str) -> bytes:
    """Decrypt a key of JKS: salt | the key XOR a chain of SHA-1 digests that begins at the salt | the digest of the key."""
    fields, _ = _split_der(key_info)
    _algorithm, rest = _split_der(fields)
    protected, _ = _split_der(rest)
    digest = protected[:SHA1_BYTES]
    encrypted = protected[SHA1_BYTES:-SHA1_BYTES]
    mask = b""
    while len(mask) < len(encrypted):
        digest = _sha1(password, digest)
        mask += digest
    key = bytes(byte ^ masking for byte, masking in zip(encrypted, mask, strict=False))
    if not hmac.compare_digest(protected[-SHA1_BYTES:], _sha1(password, key)):
        raise KeyStoreError("the password of the key is wrong")
    return key


def _split_der(data: bytes) -> tuple[bytes, bytes]:
    """Return the content of the first DER element, and the bytes after it."""
    length = int.from_bytes(data[1:2])
    start = 2
    if length & 0x80:  # the number of the bytes that have the length
        start += length & 0x7F
        length = int.from_bytes(data[2:start])
    return data[start : start + length], data[start + length :]


def _sha1(password: str, data: bytes) -> bytes:
    return hashlib.sha1(password.encode("utf-16-be") + data, usedforsecurity=False).digest()


def _certificates_as_pem(certificates: list[bytes]) -> bytes:
    return "".join(map(ssl.DER_cert_to_PEM_cert, certificates)).encode()


def _key_as_pem(key: bytes) -> bytes:
    return b"-----BEGIN PRIVATE KEY-----\n" + base64.encodebytes(key) + b"-----END PRIVATE KEY-----\n"
