"""The exceptions that `admin` raises, and helpers that handle them.

Each message is one sentence for an operator, and contains no secret.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.errors import NOT_REPEATED

NOT_PERMITTED = {
    ErrorCode.topic_authorization_failed: "topic",
    ErrorCode.group_authorization_failed: "group",
    ErrorCode.cluster_authorization_failed: "cluster",
    ErrorCode.transactional_id_authorization_failed: "transactional id",
    ErrorCode.delegation_token_authorization_failed: "delegation token",
}
FAILURES_SHOWN = 3


class AdminError(Exception):
    """Base of all errors of `admin`. `code` is Kafka's, if a node has sent one. `details` are lines after the sentence."""

    code: ErrorCode | None = None
    details: Sequence[str] = ()
    is_retriable = False

    @property
    def is_not_permitted(self) -> bool:
        return self.code in NOT_PERMITTED

    def with_details(self, details: Sequence[str]) -> Self:
        self.details = details
        return self


class InvalidInput(AdminError, ValueError):
    """A setting, a file or a value cannot be used."""


class NotFound(AdminError, LookupError):
    """The requested topic, partition, group, node or profile does not exist."""


class Unsupported(AdminError):
    """The cluster lacks an API, or a feature of quorumlog."""


class WrongLogin(AdminError):
    """A node or the identity provider refuses the credentials."""


class Unavailable(AdminError):
    """A node does not respond, or the cluster has no quorum. A change that was requested may have taken effect."""

    is_retriable = True


class Refused(AdminError):
    """A node has responded with an error code. `subject` is what the request was about, such as "topic 'orders'"."""

    code: ErrorCode

    def __init__(self, code: int, message: str | None = None, subject: str = "") -> None:
        try:
            self.code = ErrorCode(code)
        except ValueError:  # of a newer version of Kafka
            self.code = ErrorCode.unknown_server_error
            message = message or f"error {code}"
        self.is_retriable = self.code.retriable or self.code is ErrorCode.broker_not_available
        if message and message.endswith(NOT_REPEATED):
            self.is_retriable = False
        if not message:
            kind = NOT_PERMITTED.get(self.code)
            message = f"the user lacks a permission for the {kind}" if kind else self.code.name.replace("_", " ")
            message = f"{subject}: {message}" if subject else message
        self.message = message
        super().__init__(f"{message} ({self.code.name.upper()})")


class PartialFailure(AdminError):
    """A request about several items has failed for some or all of them.

    `errors` has the failed items, and `results` the others. `code` is that of the first error.
    """

    def __init__(self, results: Mapping[Any, Any], errors: Mapping[Any, AdminError]) -> None:
        self.results = dict(results)
        self.errors = dict(errors)
        self.code = next(iter(errors.values())).code
        reasons = list(dict.fromkeys(map(str, errors.values())))
        suffix = f"; and {len(reasons) - FAILURES_SHOWN} more" if len(reasons) > FAILURES_SHOWN else ""
        super().__init__("; ".join(reasons[:FAILURES_SHOWN]) + suffix)


def error_in(result: Struct, subject: str = "") -> Refused | None:
    """Return the error of a response or of one of its items, or None if it has none."""
    code = getattr(result, "error_code", 0)
    return Refused(code, getattr(result, "error_message", None), subject) if code else None


def checked(result: Struct, subject: str = "") -> Struct:
    """Return a response, or one of its items, unchanged. Raises Refused if it has an error code."""
    error = error_in(result, subject)
    if error is not None:
        raise error
    return result


def check_all(outcomes: Mapping[Any, Refused | None]) -> None:
    """Raise PartialFailure if the outcome of any item is an error."""
    if errors := {name: error for name, error in sorted(outcomes.items()) if error is not None}:
        raise PartialFailure(dict.fromkeys(outcomes.keys() - errors.keys()), errors)


def partly[Key, Value](request: Callable[[], Mapping[Key, Value]]) -> tuple[dict[Key, Value], dict[Key, AdminError]]:
    """Run a request about several items, and return its results and its errors instead of raising PartialFailure."""
    try:
        return dict(request()), {}
    except PartialFailure as failure:
        return failure.results, failure.errors


def if_offered[Value](request: Callable[[], Value]) -> Value | None:
    """Return the result of a request, or None if the cluster lacks or permanently refuses it. Transient errors are raised."""
    try:
        return request()
    except AdminError as error:
        if error.is_retriable:
            raise
        return None


def if_permitted[Value](request: Callable[[], Value]) -> Value | None:
    """Return the result of a request, or None if the user lacks a permission for it."""
    try:
        return request()
    except AdminError as error:
        if error.is_not_permitted:
            return None
        raise
