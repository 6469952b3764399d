# CreateAcls, v1 to v3
# v1: patterns (KIP-290)    v2: flexible    v3: users as resources
"""Creates ACLs, through the controller. Each has its own result.

Kafka refuses this in a cluster that does not enforce ACLs. With `authorization=none`, they can be created in advance.
"""

from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.access.requests import CreateAcls, ItemResult
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .shared.acl_fields import acl_of
from .shared.acl_support import check_accepts_acls
from .shared.decisions import item_results, submit_in_parts, text_weight
from .shared.timeouts import DEFAULT_TIMEOUT_S


async def handle_create_acls(services: ControllerServices, call: Call[requests.CreateAcls]) -> responses.CreateAcls:
    results = [ItemResult()] * len(call.message.creations)
    indexed_acls: list[tuple[int, Acl]] = []
    for index, creation in enumerate(call.message.creations):
        try:
            check_accepts_acls(services, call)
            indexed_acls.append((index, acl_of(creation)))
        except ClusterError as error:
            results[index] = ItemResult(error.code, error.message)
    async for part, reply in submit_in_parts(
        services,
        indexed_acls,
        lambda part: CreateAcls(tuple(acl for _, acl in part)),
        key=lambda item: item[0],
        weight=lambda item: 1 + text_weight(item[1].resource_name, item[1].principal),
        timeout_s=DEFAULT_TIMEOUT_S,
    ):
        for (index, _), result in zip(part, item_results(reply, len(part)), strict=True):
            results[index] = result
    await services.spread.wait_until_applied_everywhere()
    return {"results": [{"error_code": result.error_code, "error_message": result.error_message} for result in results]}


API = Api(key=ApiKey.CREATE_ACLS, versions=range(1, 4), handle=handle_create_acls, permissions=(ALTER_CLUSTER,), audited=True)
