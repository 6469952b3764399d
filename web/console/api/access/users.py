"""Users that log in with a password. No response and no log contains a password."""

from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import Field, SecretStr

from quorumlog.admin import InvalidInput, NotFound
from quorumlog.admin.suggest import unknown
from quorumlog.web.console.api.common import Body, Viewing

router = APIRouter()

TEXT_MAX = 4_096  # characters


@dataclass(frozen=True, slots=True)
class ScramUser:
    name: str
    mechanisms: list[str]


class NewPassword(Body):
    name: Annotated[str, Field(min_length=1, max_length=TEXT_MAX)]
    password: Annotated[SecretStr, Field(max_length=TEXT_MAX)]


class NewUser(NewPassword):
    """A SCRAM user to create. Without `mechanisms`, the user can log in with both."""

    mechanisms: Annotated[tuple[Literal["SCRAM-SHA-512", "SCRAM-SHA-256"], ...], Field(max_length=2)] = ()


@router.get("/users")
def list_users(viewer: Viewing) -> list[ScramUser]:
    """List the users, and the mechanisms with which they can log in."""
    return [ScramUser(name, mechanisms) for name, mechanisms in viewer.admin.users.all().items()]


@router.post("/users")
def create_user(viewer: Viewing, wanted: NewUser) -> None:
    """Create a user that does not exist yet."""
    if wanted.name in viewer.admin.users.all():
        raise InvalidInput(f"the user {wanted.name!r} exists already; change its password instead")
    viewer.admin.users.create(wanted.name, wanted.password.get_secret_value(), mechanisms=wanted.mechanisms)


@router.put("/user/password")
def change_password(viewer: Viewing, wanted: NewPassword) -> None:
    """Give a user another password, for the mechanisms that it has."""
    users = viewer.admin.users.all()
    if wanted.name not in users:
        raise NotFound(unknown("user", wanted.name, users))
    viewer.admin.users.create(wanted.name, wanted.password.get_secret_value(), mechanisms=users[wanted.name], replace=True)


@router.delete("/user")
def delete_user(viewer: Viewing, name: Annotated[str, Query(min_length=1)]) -> None:
    """Delete a user; its ACLs and quotas stay."""
    viewer.admin.users.delete(name)
