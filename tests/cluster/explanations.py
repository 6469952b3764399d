"""A helper that waits until `cluster explain` reports given causes for a partition of the topic `orders`."""

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.causes import causes
from quorumlog.admin.diagnosis.explain import read_facts
from quorumlog.wire.ids import TopicPartition
from tests.support.waiting import wait_until


def wait_for_explanation(admin: Admin, partition: int, *parts: str) -> None:
    def is_explained() -> bool:
        text = " ".join(causes(read_facts(admin, TopicPartition("orders", partition))))
        assert all(part in text for part in parts), text
        return True

    wait_until(is_explained, f"the explanation has {parts}", timeout_s=30, pause_s=0.2, retry_on=AssertionError)
