import threading
from itertools import count

import pytest

from quorumlog.admin import Admin
from quorumlog.clients.celery.broker import _brokers
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

numbers = count()


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client


@pytest.fixture
def name():
    """A name that no other test uses."""
    return f"queue{next(numbers)}"


@pytest.fixture(scope="module", autouse=True)
def end_mailbox_threads():
    """Delete the mailboxes that a file's Celery apps leave behind. Their threads would retry until the process ends."""
    yield
    while _brokers:
        _, broker = _brokers.popitem()
        broker.admin.transport.stop_retries()
        for queue in list(broker.mailboxes._mailboxes):
            broker.mailboxes.delete(queue)
    wait_until(lambda: all(thread.name != "mailboxes" for thread in threading.enumerate()))
