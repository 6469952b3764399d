"""Key stores that Java's keytool has written, with the same certificates in PEM.

ca.pem, NAME.pem, NAME.key    for NAME = server (localhost, 127.0.0.1, kafka) and client
server.jks, server.p12        the key and its chain; in JKS, the key has a password of its own
trust.jks, trust.p12          the CA
both.p12                      server.p12 with the CA as an entry of its own
store-password, key-password
"""

import shutil
import subprocess
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

STORE_PASSWORD = "store-secret"
KEY_PASSWORD = "key-secret"


def make_key_stores(directory: Path) -> Path:
    """Write the files into `directory`, readable for all users, and return it."""

    def keytool(words: str, store: str) -> None:
        command = ["keytool", "-J-XX:TieredStopAtLevel=1", *words.split(), "-noprompt"]
        options = ["-destkeystore", store, "-deststorepass"] if "-importkeystore" in words else ["-keystore", store, "-storepass"]
        subprocess.run([*command, *options, STORE_PASSWORD], cwd=directory, check=True, capture_output=True, timeout=120)

    keytool("-genkeypair -alias ca -keyalg EC -dname CN=ca -ext bc:c", "all.p12")
    names = "-ext san=dns:localhost,dns:kafka,ip:127.0.0.1"
    source = f"-importkeystore -srckeystore all.p12 -srcstorepass {STORE_PASSWORD}"
    for name in ("server", "client"):
        keytool(f"-genkeypair -alias {name} -keyalg RSA -keysize 2048 -dname CN={name} -signer ca {names}", "all.p12")
        keytool(f"{source} -srcalias {name} -deststoretype PKCS12", f"{name}.p12")
        key, certificate, [authority] = pkcs12.load_key_and_certificates(
            (directory / f"{name}.p12").read_bytes(), STORE_PASSWORD.encode()
        )
        (directory / f"{name}.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        (directory / f"{name}.pem").write_bytes(certificate.public_bytes(Encoding.PEM))
    (directory / "ca.pem").write_bytes(authority.public_bytes(Encoding.PEM))
    keytool(f"{source} -srcalias server -deststoretype JKS -destkeypass {KEY_PASSWORD}", "server.jks")
    keytool("-importcert -alias ca -file ca.pem -storetype JKS", "trust.jks")
    keytool("-importcert -alias ca -file ca.pem -storetype PKCS12", "trust.p12")
    shutil.copy(directory / "server.p12", directory / "both.p12")
    keytool("-importcert -alias root -file ca.pem", "both.p12")
    (directory / "store-password").write_text(f"{STORE_PASSWORD}\n")
    (directory / "key-password").write_text(f"{KEY_PASSWORD}\n")
    directory.chmod(0o755)
    for file in directory.iterdir():
        file.chmod(0o644)
    return directory
