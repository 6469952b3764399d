"""The schema registry of a node, over HTTP. Imported at the first connection: most tests need no web server."""

import asyncio
import logging
from dataclasses import replace

from starlette.applications import Starlette
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from quorumlog.host.http_server import server_config
from quorumlog.node.http.login import LoginRules
from quorumlog.node.http.schemas import SchemaRoutes
from quorumlog.node.node import Node


def registry_protocol(node: Node, logger: logging.Logger) -> asyncio.Protocol:
    """Return an HTTP protocol that serves a node's schema registry on one connection.

    Unlike the listener of a node process, it does not configure the logging of the process.
    """
    services = node.services
    schemas = SchemaRoutes(
        node.features.schema_registry.serve,
        services.authorizer,
        services.authenticator,
        replace(LoginRules.of(node.config), needs_tls=False),
        incarnation=lambda: node.cluster.image.incarnation,
        on_change=node.audit.changed_schemas,
    )
    config = server_config(Starlette(routes=schemas.routes))
    protocol = H11Protocol(config, ServerState(), app_state={})
    protocol.access_log = False
    protocol.logger = logger
    return protocol
