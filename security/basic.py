"""Reads the credentials of HTTP's Basic scheme (RFC 7617)."""

import base64


def user_and_password(encoded: str) -> tuple[str, str]:
    """Decode base64 Basic credentials into the user name and the password. Raise ValueError for invalid base64.

    UTF-8 is tried first, then Latin-1: Python's `requests` sends Latin-1, and most other clients UTF-8.
    """
    data = base64.b64decode(encoded.strip(), validate=True)
    try:
        text = data.decode()
    except UnicodeDecodeError:
        text = data.decode("latin-1")
    user, _, password = text.partition(":")
    return user, password
