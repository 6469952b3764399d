"""The errors with which the console and the gateway refuse a request. Each server has its own format for the response."""

from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from quorumlog.admin import AdminError


class HttpError(Exception):
    """An error with its HTTP status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


HANDLED = (AdminError, HttpError, RequestValidationError, HTTPException, Exception)  # FastAPI has handlers of its own for two
