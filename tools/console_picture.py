"""Kill a node under a stream of orders, and save the console's page as the README's picture: `make picture`."""

import os
import threading
import time
from itertools import cycle, islice
from pathlib import Path

from confluent_kafka import Producer
from playwright.sync_api import expect

from quorumlog.admin import Servers
from quorumlog.testing import LocalCluster
from quorumlog.web.console import Console, ConsoleSettings
from tests.support.events import order_lines, synthetic_events
from tests.web.browsing import Tab, chromium

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "console.png"
TOPICS = {"orders": 12, "payments": 6, "shipments": 3}
SIZE = {"width": 1280, "height": 1000}
BEFORE_S, AFTER_S = 30, 7


def main() -> None:
    with LocalCluster(nodes=3) as cluster, Console(ConsoleSettings(Servers(cluster.bootstrap_servers), port=0)) as console:
        for topic, partitions in TOPICS.items():
            cluster.create_topic(topic, partitions=partitions)
        threading.Thread(target=_produce, args=(cluster.bootstrap_servers, BEFORE_S + AFTER_S + 5), daemon=True).start()
        with chromium() as browser:
            page = Tab(browser, console.url, viewport=SIZE).open("cluster")
            page.wait_for_timeout(BEFORE_S * 1000)
            cluster.kill(2)
            expect(page.locator(".map .new").first).to_be_visible()
            page.wait_for_timeout(AFTER_S * 1000)
            page.screenshot(path=PICTURE)
    print(f"saved as {PICTURE}")


def _produce(servers: str, seconds: float) -> None:
    real = os.environ.get("QUORUMLOG_REAL_EVENTS")
    events = cycle(order_lines(real, 100_000) if real else synthetic_events(100_000))
    producer, deadline = Producer({"bootstrap.servers": servers, "log_level": 0}), time.monotonic() + seconds
    while time.monotonic() < deadline:
        for key, value in islice(events, 200):
            producer.produce("orders", value, key)
        producer.poll(0)
        time.sleep(0.1)


if __name__ == "__main__":
    main()
