"""The one way to a cluster: a typed client on `wire/`, and the libraries that are built on it. Nothing here prints.

Admin -> Topics, ... -> Transport (retries, partial failure) -> Connection (TLS, SASL) -> wire.client

    programs    backup/, mirrors/, way_back/, manifest/, diagnosis/, dependents/, dead_letters/, ...
    libraries   records/, schemas/, sharing/, ...
    client      client.py, a module for each attribute of `Admin`, transport.py, connection.py

A module imports nothing from a row above its own. The import contract in pyproject.toml gives each module its place.

Change here: a request to a cluster, its retries and its errors.
"""

from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .client import Admin
from .errors import AdminError, InvalidInput, NotFound, PartialFailure, Refused, Unavailable, Unsupported, partly
from .observer import Observer
from .pins import Changed
from .settings.oauth import GivenTokens, TokenSource
from .settings.servers import Security, Servers

__all__ = [
    "Admin",
    "AdminError",
    "ApiKey",
    "Changed",
    "ErrorCode",
    "GivenTokens",
    "InvalidInput",
    "NotFound",
    "Observer",
    "PartialFailure",
    "Refused",
    "Security",
    "Servers",
    "TokenSource",
    "TopicPartition",
    "Unavailable",
    "Unsupported",
    "partly",
]
