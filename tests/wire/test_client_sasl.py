"""Tests of the client side of SCRAM authentication, including the example of RFC 7677."""

import pytest

from quorumlog.wire.client.conversation import LoginFailed
from quorumlog.wire.client.sasl import BearerLogin, ScramLogin

NONCE = "rOprNGfwEbeRWgbNEkqO"
BOTH = f"r={NONCE}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
CHALLENGE = f"{BOTH},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"


def login():
    return ScramLogin("SCRAM-SHA-256", "user", "pencil", NONCE)


def test_the_exchange_matches_the_example_of_rfc_7677():
    exchange = login()
    assert exchange.first() == f"n,,n=user,r={NONCE}".encode()
    assert exchange.step(CHALLENGE.encode()) == f"c=biws,{BOTH},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=".encode()
    with pytest.raises(LoginFailed, match="could not prove"):
        exchange.step(b"v=AAAA")
    assert exchange.step(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=") is None


@pytest.mark.parametrize(("old", "new"), [(NONCE, "other"), ("i=4096", "i=1"), ("i=4096", "i=999999999"), ("gQ==", "g")])
def test_a_challenge_that_is_weak_or_foreign_is_refused(old, new):
    with pytest.raises(LoginFailed):
        login().step(CHALLENGE.replace(old, new).encode())


def test_names_are_escaped_and_secrets_are_not_shown():
    exchange = ScramLogin("SCRAM-SHA-512", "a=b,c", "pencil", "n", is_token=True)
    assert exchange.first() == b"n,,n=a=3Db=2Cc,r=n,tokenauth=true"
    assert "pencil" not in repr(exchange) + repr(BearerLogin("pencil"))
