"""Users that log in with a password (SCRAM, KIP-554): `Admin.users`."""

import hashlib
import secrets
from collections.abc import Iterable, Mapping

from quorumlog.wire.client.sasl import DIGESTS
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.encoding import Body

from .errors import InvalidInput, NotFound, Refused, checked
from .suggest import unknown
from .transport import Transport

__all__ = ["Users"]

MECHANISMS = {"SCRAM-SHA-512": 2, "SCRAM-SHA-256": 1}
NAMES = {number: name for name, number in MECHANISMS.items()}
ITERATIONS = 4_096
ITERATIONS_MAX = 16_384  # as in Kafka
SALT_BYTES = 32
NOT_PERMITTED = "listing users needs the permission DESCRIBE for the cluster, and changing them also ALTER"


class Users:
    """Lists, creates and deletes the users that log in with a password. Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def all(self) -> dict[str, list[str]]:
        """Return the SCRAM mechanisms of each user, in the order of the user names."""
        return {name: list(by_mechanism) for name, by_mechanism in self.iterations().items()}

    def iterations(self) -> dict[str, dict[str, int]]:
        """Return the number of iterations of each user's credentials by mechanism, in the order of the user names."""
        results = self._results(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, {"users": None})
        return {
            result.user: {NAMES.get(info.mechanism, "?"): info.iterations for info in result.credential_infos}
            for result in sorted(results, key=lambda result: result.user)
        }

    def create(self, name: str, password: str, *, mechanisms: Iterable[str] = (), replace: bool = False) -> None:
        """Create a user with a password for these mechanisms, or for all.

        With `replace`, the user must exist, and its old password stops working for every mechanism.
        """
        wanted = list(dict.fromkeys(mechanisms)) or list(MECHANISMS)
        if unknown_mechanisms := [mechanism for mechanism in wanted if mechanism not in MECHANISMS]:
            raise InvalidInput(unknown("mechanism", unknown_mechanisms[0], MECHANISMS))
        if not password:
            raise InvalidInput("the password is empty")
        existing = self.check_create(name, replace=replace)
        self._alter(
            name,
            [mechanism for mechanism in existing if mechanism not in wanted],
            [_credential(name, password, mechanism) for mechanism in wanted],
        )

    def alter_credentials(self, name: str, passwords: Mapping[str, tuple[str, int]], deleted: Iterable[str] = ()) -> None:
        """Set and delete the credentials of single mechanisms. Those of other mechanisms stay, unlike with `create`.

        `passwords` has a password and its number of iterations for each mechanism to set. The user need not exist.
        """
        deleted = list(deleted)
        if unknown_mechanisms := [mechanism for mechanism in (*passwords, *deleted) if mechanism not in MECHANISMS]:
            raise InvalidInput(unknown("mechanism", unknown_mechanisms[0], MECHANISMS))
        for password, iterations in passwords.values():
            if not password:
                raise InvalidInput("the password is empty")
            if not ITERATIONS <= iterations <= ITERATIONS_MAX:
                raise InvalidInput(
                    f"a credential cannot have {iterations} iterations; allowed are {ITERATIONS} to {ITERATIONS_MAX}"
                )
        if passwords:
            self._refuse_new_principal(name)
        upsertions = [
            _credential(name, password, mechanism, iterations) for mechanism, (password, iterations) in passwords.items()
        ]
        self._alter(name, deleted, upsertions)

    def check_create(self, name: str, *, replace: bool = False) -> list[str]:
        """Check that `create` would accept this name, and return the user's present mechanisms. Nothing is changed."""
        self._refuse_new_principal(name)
        existing = self.all().get(name, [])
        if existing and not replace:
            raise InvalidInput(f"the user {name!r} exists already; --replace changes its password")
        if replace and not existing:
            raise NotFound(f"the user {name!r} does not exist; create it without --replace")
        return existing

    def delete(self, name: str, *, validate_only: bool = False) -> None:
        """Delete the credentials of a user. Its ACLs and quotas stay."""
        users = self.all()
        if name not in users:
            raise NotFound(unknown("user", name, users))
        if not validate_only:
            self._alter(name, users[name], [])

    def _refuse_new_principal(self, name: str) -> None:
        """Raise InvalidInput for a name that ACLs would read as something else, unless such a user exists already."""
        if (name == "*" or name.startswith("User:")) and name not in self.all():
            raise InvalidInput(f"a user cannot be named {name!r}: in an ACL, * means everybody, and User: precedes the name")

    def _alter(self, name: str, deleted: list[str], upsertions: list[Body]) -> None:
        """Delete and set the credentials of one user, in one request if the server allows it.

        A node makes all changes of one request, or none. Apache Kafka allows only one change of a user in a request.
        """
        deletions = [{"name": name, "mechanism": MECHANISMS[mechanism]} for mechanism in deleted if mechanism in MECHANISMS]
        api = ApiKey.ALTER_USER_SCRAM_CREDENTIALS
        try:
            self._results(api, {"deletions": deletions, "upsertions": upsertions})
        except Refused as error:
            if error.code is not ErrorCode.duplicate_resource:
                raise
            for upsertion in upsertions:
                self._results(api, {"deletions": [], "upsertions": [upsertion]})
            for deletion in deletions:
                self._results(api, {"deletions": [deletion], "upsertions": []})

    def _results(self, api: ApiKey, body: Body) -> list[Struct]:
        """Send a request with retries, and return its result for each user. Raises Refused if one has an error."""

        def attempt() -> list[Struct]:
            return [checked(result, f"user {result.user!r}") for result in checked(self._transport.send(api, body)).results]

        try:
            return self._transport.persist(attempt)
        except Refused as error:
            if error.is_not_permitted:
                raise Refused(error.code, NOT_PERMITTED) from None
            raise


def _credential(name: str, password: str, mechanism: str, iterations: int = ITERATIONS) -> Body:
    """Build the salted SCRAM credential of a password, as AlterUserScramCredentials takes it."""
    salt = secrets.token_bytes(SALT_BYTES)
    salted = hashlib.pbkdf2_hmac(DIGESTS[mechanism], password.encode(), salt, iterations)
    return {"name": name, "mechanism": MECHANISMS[mechanism], "iterations": iterations, "salt": salt, "salted_password": salted}
