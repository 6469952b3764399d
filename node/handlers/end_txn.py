# EndTxn, v0 to v5
# v2: PRODUCER_FENCED    v3: flexible    v4: TRANSACTION_ABORTABLE    v5: an epoch for each transaction (KIP-890)
"""Ends a transaction. The response is sent when the whole ISR has the decision on its disks. The markers follow."""

from typing import cast

from quorumlog.coordinators.transactions.state import EPOCH_BUMPS_FROM
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError

from ..kafka.api import Api, Call
from ..kafka.permissions import WRITE_TRANSACTION
from ..kafka.services import CoordinatorServices
from .shared.transactions import FENCED_VERSION, check_transactional_id, code_for, producer_of

EPOCHS_VERSION = 5


async def handle_end_txn(services: CoordinatorServices, call: Call[requests.EndTxn]) -> responses.EndTxn:
    message = call.message
    try:
        check_transactional_id(message.transactional_id)
        outcome = await services.transactions.end(
            message.transactional_id,
            producer_of(message),
            is_commit=message.committed,
            client_version=EPOCH_BUMPS_FROM if call.version >= EPOCHS_VERSION else 0,
        )
    except ClusterError as error:
        outcome = error
    if isinstance(outcome, ClusterError):
        code = code_for(outcome.code, knows_fenced=call.version >= FENCED_VERSION)
        return {"error_code": code, "producer_id": -1, "producer_epoch": -1}
    return cast(responses.EndTxn, outcome)


API = Api(key=ApiKey.END_TXN, versions=range(6), handle=handle_end_txn, permissions=(WRITE_TRANSACTION,))
