# SaslHandshake, v0 to v1
# v1: the messages of the mechanism follow in SaslAuthenticate requests
"""Chooses the SASL mechanism (KIP-43)."""

from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.services import ConnectionServices


def handle_sasl_handshake(services: ConnectionServices, call: Call[requests.SaslHandshake]) -> responses.SaslHandshake:
    session = call.client.sasl
    authenticator = services.authenticator
    if session is None:  # the listener does not use SASL
        return {"error_code": ErrorCode.illegal_sasl_state, "mechanisms": ()}
    try:
        authenticator.begin(session, call.message.mechanism, is_bare=call.version == 0, listener=call.client.listener)
    except ClusterError as error:
        return {"error_code": error.code, "mechanisms": authenticator.mechanisms}
    return {"error_code": ErrorCode.none, "mechanisms": authenticator.mechanisms}


API = Api(key=ApiKey.SASL_HANDSHAKE, versions=range(2), handle=handle_sasl_handshake, permissions=())
