# SaslAuthenticate, v0 to v2
# v1: lifetime of the session (KIP-368)    v2: flexible
"""Handles one message of the SASL mechanism that the client has chosen (KIP-152)."""

from quorumlog.security.sasl.exchange import AuthenticationFailed
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode

from ..kafka.api import Api, Call
from ..kafka.services import ConnectionServices


async def handle_sasl_authenticate(
    services: ConnectionServices, call: Call[requests.SaslAuthenticate]
) -> responses.SaslAuthenticate:
    session = call.client.sasl
    if session is None or not session.is_under_way:
        return _refusal(ErrorCode.illegal_sasl_state, "no SaslHandshake came before this SaslAuthenticate")
    try:
        accepted = await services.authenticator.authenticate(call.client, bytes(call.message.auth_bytes))
    except AuthenticationFailed as error:
        return _refusal(ErrorCode.sasl_authentication_failed, f"Authentication by {session.mechanism} failed: {error}")
    return {
        "error_code": ErrorCode.none,
        "error_message": None,
        "auth_bytes": accepted.reply,
        "session_lifetime_ms": accepted.lifetime_ms,
    }


def _refusal(code: ErrorCode, message: str) -> responses.SaslAuthenticate:
    return {"error_code": code, "error_message": message, "auth_bytes": b"", "session_lifetime_ms": 0}


API = Api(key=ApiKey.SASL_AUTHENTICATE, versions=range(3), handle=handle_sasl_authenticate, permissions=())
