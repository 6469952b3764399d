# DescribeUserScramCredentials, v0
"""Lists which SCRAM credentials users have, from the image of this node (KIP-554). Keys and salts never leave the cluster."""

from collections import Counter
from collections.abc import Iterable

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CLUSTER
from ..kafka.services import Basics


def handle_describe_user_scram_credentials(
    services: Basics, call: Call[requests.DescribeUserScramCredentials]
) -> responses.DescribeUserScramCredentials:
    """Return the SCRAM mechanisms and iteration counts of the requested users, or of all users if the request names none."""
    credentials = services.image.access.credentials
    times_named = Counter(user.name for user in call.message.users or ())
    results = []
    for user in times_named or sorted({user for user, _ in credentials}):
        mechanisms = [
            (mechanism, credentials[user, mechanism].iterations)
            for mechanism in ScramMechanism
            if (user, mechanism) in credentials
        ]
        if times_named[user] > 1:
            results.append(_result(user, (), ErrorCode.duplicate_resource, f"{user!r} is named {times_named[user]} times"))
        elif not mechanisms:
            results.append(_result(user, (), ErrorCode.resource_not_found, f"{user!r} has no SCRAM credential"))
        else:
            results.append(_result(user, mechanisms))
    return {"error_code": ErrorCode.none, "error_message": None, "results": results}


def _result(
    user: str, mechanisms: Iterable[tuple[ScramMechanism, int]], code: ErrorCode = ErrorCode.none, message: str | None = None
) -> responses.DescribeUserScramCredentialsResult:
    infos: list[responses.DescribeUserScramCredentialsResultCredentialInfo] = [
        {"mechanism": mechanism, "iterations": iterations} for mechanism, iterations in mechanisms
    ]
    return {"user": user, "error_code": code, "error_message": message, "credential_infos": infos}


API = Api(
    key=ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
    versions=range(1),
    handle=handle_describe_user_scram_credentials,
    permissions=(DESCRIBE_CLUSTER,),
)
