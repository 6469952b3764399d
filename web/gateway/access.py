"""How clients reach the gateway: through a proxy, and from pages of other sites."""

import re
from urllib.parse import urlsplit

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp

from quorumlog.admin import InvalidInput

ORIGIN = r"(?ai)https?://([a-z0-9._-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?"
PATH = r"(/[\w.~%+=,:@-]*)*"


def checked_origin(given: str) -> str:
    """Validate a --cors-origin, and return it as browsers send it: in lower case, without a default port. Raises InvalidInput."""
    if not _is_url(given, f"{ORIGIN}/?"):
        raise InvalidInput(f"--cors-origin is {given!r}; expected one origin without a path, such as https://shop.example.com")
    origin = given.lower().removesuffix("/")
    return origin.removesuffix(":443" if origin.startswith("https:") else ":80")


def checked_url(given: str) -> str:
    """Validate a --public-url, and return it without a trailing slash. Raises InvalidInput."""
    if not _is_url(given, ORIGIN + PATH):
        raise InvalidInput("--public-url must be a URL without a login or a query, such as https://example.com/kafka")
    return given.rstrip("/")


def _is_url(text: str, pattern: str) -> bool:
    try:
        return bool(re.fullmatch(pattern, text)) and urlsplit(text).port != 0
    except ValueError:
        return False


def with_cors(app: ASGIApp, origins: list[str]) -> ASGIApp:
    """Wrap the application in CORS middleware that allows these origins, if there are any.

    CORS comes before the guard: a preflight request has no login, and a page must be able to read a refusal.
    """
    if not origins:
        return app
    return CORSMiddleware(
        app,
        allow_origins=origins,
        allow_methods=("GET", "POST", "DELETE"),
        allow_headers=["*"],  # the attributes of CloudEvents can have any names
        allow_credentials=True,
        expose_headers=("Retry-After", "WWW-Authenticate"),
    )
