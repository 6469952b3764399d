"""What all calls of a capture to the cluster share: how they wait, and which errors are final."""

from collections.abc import Callable, Mapping
from typing import Any

from confluent_kafka import KafkaError, KafkaException

from quorumlog.admin.records.clients import sentence
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.retry import persist
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.librdkafka import SILENT

REQUEST_S = 30.0
STEP_S = 5.0  # a wait for the cluster checks for a stop at this interval
TOO_LARGE = {KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE}
REFUSALS = {  # the operator must change a topic, a permission or a record
    *(*TOO_LARGE, KafkaError.INVALID_MSG, KafkaError.INVALID_MSG_SIZE, KafkaError.INVALID_RECORD, KafkaError.INVALID_TIMESTAMP),
    *(KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.TOPIC_EXCEPTION, KafkaError.POLICY_VIOLATION),
    *(KafkaError.CLUSTER_AUTHORIZATION_FAILED, KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    *(KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError.INVALID_TRANSACTION_TIMEOUT, KafkaError.INVALID_CONFIG),
    *(KafkaError.INVALID_PARTITIONS, KafkaError.INVALID_REQUEST, KafkaError._INVALID_ARG),
}


def wait_in_steps[T](call: Callable[[float], T], limit_s: float, is_stopping: Callable[[], bool]) -> T:
    """Repeat a call of librdkafka with a short timeout until it completes, the time is up, or the capture stops."""

    def may_wait(error: BaseException) -> bool:
        is_late = isinstance(error, TimeoutError) or (isinstance(error, KafkaException) and error.args[0].retriable())
        return is_late and not is_stopping()

    return persist(lambda: call(STEP_S), limit_s, may_wait)


def error_of(error: KafkaException) -> Exception:
    """Return CaptureError if the cluster will never accept the call, and otherwise TransientClusterError."""
    return (CaptureError if error.args[0].code() in REFUSALS else TransientClusterError)(sentence(error.args[0]))


def committed_reader(settings: Mapping[str, Any]) -> Reader:
    """Return a reader that sees only committed records."""
    return Reader(settings, {"logger": SILENT}, needed={"isolation.level": "read_committed"})
