"""The configuration of uvicorn for all our HTTP servers: a node's, that of a node in memory, the console and the gateway."""

from typing import Any

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol


def server_config(app: ASGIApp, protocol: type[H11Protocol] = H11Protocol, **options: Any) -> uvicorn.Config:
    """Return a configuration for plain HTTP/1.1, which logs through the handlers that the process already has.

    `options` are further arguments of `uvicorn.Config`. Its `access_log` and `log_level` affect all servers of the process.
    """
    return uvicorn.Config(
        app,
        http=protocol,
        ws="none",
        lifespan="off",
        log_config=None,
        proxy_headers=False,  # a client must not choose the address that ACLs see
        **options,
    )
