"""Logging in and out."""

from dataclasses import dataclass
from importlib.metadata import version
from typing import Annotated

from fastapi import APIRouter, Request, Response
from pydantic import Field

from quorumlog.web.errors import HttpError

from .common import Body, changes_nothing, settings_of, viewers_of

router = APIRouter(tags=["Session"])


@dataclass(frozen=True, slots=True)
class Session:
    """The state of the browser's session. `user` is null before a login, and on a cluster without logins."""

    user: str | None
    needs_login: bool
    is_read_only: bool
    version: str


class Credentials(Body):
    """A user name and password for the cluster. With OAUTHBEARER, the id and secret of a client of the identity provider."""

    user: Annotated[str, Field(min_length=1, max_length=1_000)]
    password: Annotated[str, Field(min_length=1, max_length=10_000)]


@router.get("/session")
def describe(request: Request) -> Session:
    """Show who is logged in, and what the console permits."""
    viewers = viewers_of(request)
    try:
        return _session(request, viewers.find(viewers.token_of(request)).user)
    except HttpError:
        return _session(request, None)


@router.post("/session")
@changes_nothing
def log_in(credentials: Credentials, request: Request, response: Response) -> Session:
    """Log in with credentials of the cluster. The response sets the cookie that the other routes need."""
    viewers = viewers_of(request)
    token = viewers.log_in(credentials.user, credentials.password)
    viewers.log_out(viewers.token_of(request))
    response.set_cookie(viewers.cookie_of(request), token, secure=_is_secure(request), httponly=True, samesite="strict")
    return _session(request, credentials.user)


@router.delete("/session")
@changes_nothing
def log_out(request: Request, response: Response) -> Session:
    """End the session, and its searches."""
    viewers = viewers_of(request)
    viewers.log_out(viewers.token_of(request))
    response.delete_cookie(viewers.cookie_of(request), secure=_is_secure(request), httponly=True, samesite="strict")
    return _session(request, None)


def _session(request: Request, user: str | None) -> Session:
    settings = settings_of(request)
    return Session(user, settings.needs_login and user is None, settings.is_read_only, version("quorumlog"))


def _is_secure(request: Request) -> bool:
    """Return whether the browser uses HTTPS. A proxy in front of the console may have terminated TLS."""
    return settings_of(request).uses_tls or request.headers.get("origin", "").startswith("https:")
