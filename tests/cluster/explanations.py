"""Waits for what `cluster explain` says about a partition of the topic `orders`."""

import time

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.causes import causes
from quorumlog.admin.diagnosis.explain import read_facts
from quorumlog.wire.ids import TopicPartition


def wait_for_explanation(admin: Admin, partition: int, *parts: str) -> None:
    deadline = time.monotonic() + 30
    while True:
        text = " ".join(causes(read_facts(admin, TopicPartition("orders", partition))))
        if all(part in text for part in parts):
            return
        assert time.monotonic() < deadline, text
        time.sleep(0.2)
