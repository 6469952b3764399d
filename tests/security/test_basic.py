"""Tests of parsing the credentials of HTTP Basic authentication."""

from base64 import b64encode

import pytest

from quorumlog.security.basic import user_and_password


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_a_password_is_read_in_both_usual_encodings(encoding):
    assert user_and_password(b64encode("ann:pä:ss".encode(encoding)).decode()) == ("ann", "pä:ss")


def test_credentials_with_other_characters_than_base64_are_refused():
    with pytest.raises(ValueError, match="base64"):
        user_and_password("YW5u*OmE=")
