"""Tests that a Celery application with real workers needs only a broker URL, and no import of quorumlog."""

import pytest
from celery import Celery, group

from tests.support.waiting import wait_until

from .processes import worker
from .receiving import WAIT_S

APPLICATION = """
import pathlib, time
from celery import Celery

app = Celery(backend="rpc://", task_acks_late=True)

@app.task(name="add")
def add(a, b):
    return a + b

@app.task(name="flaky", bind=True)
def flaky(self):
    if not self.request.retries:
        raise self.retry(countdown=0.2)
    return self.request.retries

@app.task(name="hang_once", bind=True)
def hang_once(self):
    if not self.request.delivery_info["redelivered"]:
        pathlib.Path("hanging").touch()
        time.sleep(3600)
    return "again"
"""


@pytest.mark.slow
def test_an_application_runs_with_only_its_broker_url(cluster, admin, tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    url = f"quorumlog://{cluster.bootstrap_servers}"
    with Celery(broker=url, backend="rpc://", set_as_current=False) as app:
        add = app.signature("add", [1])
        hanging = app.send_task("hang_once")
        with worker(url, tmp_path, "prefork"):
            wait_until((tmp_path / "hanging").exists, timeout_s=WAIT_S)
            assert (add.clone([1]) | add | add).delay().get(WAIT_S) == 4
            assert app.send_task("flaky").get(WAIT_S) == 1
            active = app.control.inspect(["prefork@test"], timeout=WAIT_S).active()
            assert hanging.id in [task["id"] for task in active["prefork@test"]]
        with worker(url, tmp_path, "threads") as second:
            assert hanging.get(WAIT_S) == "again"
            assert group([add.clone([number]) for number in range(3)], app=app).delay().get(WAIT_S) == [1, 2, 3]
            wait_until(lambda: admin.queues.describe("celery").accepted >= 9, timeout_s=WAIT_S)
            second.terminate()
            assert second.wait(WAIT_S) == 0
