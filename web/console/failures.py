"""The one form in which the API reports an error."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from fastapi import Request
from fastapi.exceptions import RequestValidationError
from pydantic_core import to_json
from starlette.exceptions import HTTPException
from starlette.responses import Response

from quorumlog.admin import AdminError, Changed, ErrorCode, InvalidInput, NotFound, PartialFailure, Unsupported
from quorumlog.admin.schemas.registry import Refusal
from quorumlog.web.errors import HttpError

Kind = Literal[
    "invalid", "login", "not permitted", "read-only", "not found", "refused", "changed", "unsupported", "unavailable", "bug"
]
KINDS: dict[int, Kind] = {
    400: "invalid",
    401: "login",
    403: "not permitted",
    404: "not found",
    501: "unsupported",
    503: "unavailable",
}
OF_GUARD: dict[int, Kind] = {401: "login", 429: "unavailable"}
OF_REGISTRY = {401: 403, 403: 403, 404: 404, 422: 400}  # the person is logged in here, whatever the registry says
MISSING = (ErrorCode.unknown_topic_or_partition, ErrorCode.group_id_not_found, ErrorCode.transactional_id_not_found)
FIELDS_SHOWN = 3


@dataclass(frozen=True, slots=True)
class Problem:
    """The kind and description of an error.

    `message` is a sentence for a person. After "unavailable", a change may have taken effect. After "changed", the action
    needs a new preview.
    """

    kind: Kind
    message: str
    details: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Failure:
    """The body of each error, and the last line of a stream that fails."""

    error: Problem


class ConsoleError(HttpError):
    """An HTTP error with the JSON body that the console's API sends for it."""

    def __init__(self, status: int, kind: Kind, message: str, details: Sequence[str] = ()) -> None:
        super().__init__(status, message)
        self.failure = Failure(Problem(kind, _text(message), [*map(_text, details)]))


async def response_to(_request: Request, error: Exception) -> Response:
    rejected = rejection(error)
    return Response(to_json(rejected.failure), rejected.status, media_type="application/json")


def rejection(error: Exception) -> ConsoleError:
    """Convert any exception to the `ConsoleError` that the client gets.

    No message repeats a request's value: it may be a password.
    """
    match error:
        case ConsoleError():
            return error
        case HttpError():
            return ConsoleError(error.status, OF_GUARD.get(error.status, "refused"), str(error))
        case Changed():
            return ConsoleError(409, "changed", str(error))
        case AdminError():
            status = _status(error)
            return ConsoleError(status, KINDS.get(status, "refused"), str(error), error.details)
        case RequestValidationError():
            problems = error.errors()[:FIELDS_SHOWN]
            fields = [f"{'.'.join(map(str, problem['loc'][1:] or problem['loc']))}: {problem['msg']}" for problem in problems]
            return ConsoleError(400, "invalid", "; ".join(fields))
        case HTTPException():
            return ConsoleError(error.status_code, KINDS.get(error.status_code, "invalid"), str(error.detail))
    return ConsoleError(500, "bug", f"a bug in the console ({type(error).__name__}): its log has the details")


def _status(error: AdminError) -> int:
    if isinstance(error, PartialFailure):
        return _status(next(iter(error.errors.values())))
    if isinstance(error, Refusal):
        return OF_REGISTRY.get(error.status, 503 if error.status >= 500 else 409)
    if error.is_not_permitted:
        return 403
    if isinstance(error, NotFound) or error.code in MISSING:
        return 404
    if isinstance(error, InvalidInput):
        return 400
    if isinstance(error, Unsupported):
        return 501
    return 503 if error.is_retriable else 409


def _text(message: str) -> str:
    """Escape unpaired surrogates, which a name in the message may have."""
    return message.encode(errors="backslashreplace").decode()
