"""Tests of the principal names derived from client certificates, with results from Java 17 and Kafka 4.3.1."""

from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from quorumlog.security.distinguished_names import subject_name
from quorumlog.security.principal_mapping import name_of, parse_rules
from tests.node.certificates import Authority, Subject


@pytest.mark.parametrize(
    ("subject", "name"),
    [
        (
            [
                (NameOID.COUNTRY_NAME, "DE"), (NameOID.STATE_OR_PROVINCE_NAME, "Bayern"), (NameOID.LOCALITY_NAME, "München"),
                (NameOID.ORGANIZATION_NAME, "Shop, Inc."), (NameOID.COMMON_NAME, "alice"),
            ],
            r"CN=alice,O=Shop\, Inc.,L=München,ST=Bayern,C=DE",
        ),
        (
            [(NameOID.USER_ID, "u1"), (NameOID.EMAIL_ADDRESS, "a@b.example")],
            "1.2.840.113549.1.9.1=#160b6140622e6578616d706c65,UID=u1",
        ),
        ([(NameOID.COMMON_NAME, ' #a "b" <c> + #1; x=y \\ z ')], r"CN=\ \#a \"b\" \<c\> \+ \#1\; x\=y \\ z" + "\\ "),
        ([(NameOID.COMMON_NAME, "   ")], "CN=" + 3 * "\\ "),
        ([(NameOID.COMMON_NAME, "a\0b")], r"CN=a\00b"),
    ],
)  # fmt: skip
def test_the_name_is_that_of_java(tmp_path: Path, subject: Subject, name: str) -> None:
    """A certificate's subject is formatted as Java formats it, so that ACLs and rules written for Kafka apply."""
    pem = Authority(tmp_path).pair("client", subject).certificate.read_bytes()
    assert subject_name(x509.load_pem_x509_certificate(pem).public_bytes(Encoding.DER)) == name


@pytest.mark.parametrize(
    ("rules", "subject", "name"),
    [
        ("RULE:^CN=(.*?),OU=Users.*$/$1/L,DEFAULT", "CN=Alice,OU=Users,O=x", "alice"),
        ("RULE:^CN=(.*?),OU=Users.*$/$1/L,DEFAULT", "CN=Alice,OU=Other", "CN=Alice,OU=Other"),
        ("RULE:^CN=(.*?),OU=Users.*$/$1/", "CN=Alice,OU=Other", None),
        ("RULE:^CN=([^,]*),.*$/$1@$4/U , RULE:x/y/", "CN=alice,OU=a", "ALICE@$4"),
        ("RULE:CN=a|CN=ab/x/", "CN=ab", "xb"),
        (r"RULE:^CN=(a)\/b$/$1\/c\$1/", "CN=a/b", "a/c$1"),
        ("RULE:^CN=(a)(b)?$/$1-$2-$12/", "CN=a", "a--a2"),
        ("", "CN=a", None),
    ],
)
def test_the_first_rule_that_matches_applies(rules: str, subject: str, name: str | None) -> None:
    """The first matching mapping rule gives the principal name, using Java's replacement syntax."""
    assert name_of(subject, parse_rules(rules)) == name


@pytest.mark.parametrize("rules", ["default", "RULE:a/x", "RULE:a/x/l", "RULE:a/x/L/U", "DEFAULT DEFAULT", "RULE:(/x/"])
def test_a_wrong_rule_is_refused(rules: str) -> None:
    """A malformed mapping rule is refused, because ignoring it would give clients unexpected principal names."""
    with pytest.raises(ValueError, match=r"DEFAULT or RULE|is not valid"):
        parse_rules(f"DEFAULT,{rules}")
