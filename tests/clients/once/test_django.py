"""Tests of the exactly-once consumer and the outbox with Django's ORM, including the examples in the manual."""

import asyncio
import re
import sqlite3
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import django
import pytest
from django.conf import settings
from django.db import OperationalError, connection, connections, models, transaction
from sqlalchemy.ext.asyncio import create_async_engine

from quorumlog.clients import once
from quorumlog.clients.once.errors import is_transient
from quorumlog.connect import outbox
from quorumlog.testing import Cluster
from tests.cli.queueing import send
from tests.support.databases import postgres_server
from tests.support.machine import POSTGRES_USER
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
PAGE = Path(__file__).parents[3] / "docs" / "features" / "django.md"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        send(running, running.create_topic("orders"), "order 1", headers={"event-id": "1"})
        yield running


@pytest.fixture(scope="session")
def model(tmp_path_factory):
    """A Django model `Invoice` with its table. The scope is the session, because Django can be configured only once."""
    folder = tmp_path_factory.mktemp("django")
    databases = {alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": str(folder / alias)} for alias in ("default", "other")}
    databases["postgres"] = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": POSTGRES_USER}
    settings.configure(DATABASES=databases, LOGGING_CONFIG=None)
    django.setup()

    class Invoice(models.Model):
        order = models.TextField()

        class Meta:
            app_label = "shop"

    with connection.schema_editor() as editor:
        editor.create_model(Invoice)
    return Invoice


@pytest.fixture
def invoices(model):
    yield model.objects
    model.objects.all().delete()
    connections.close_all()


def consume(cluster, group, database, handle, **options):
    with once.Consumer(
        group, ["orders"], database, {"bootstrap.servers": cluster.bootstrap_servers}, by_event_id=True, **options
    ) as consumer:
        wait_until(lambda: consumer.step(handle, 0.1), "the committed batch", timeout_s=60)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("way", ["connection", "function"])
def test_a_failed_batch_leaves_no_row(cluster, invoices, way):
    failures, commits = [TimeoutError()], []

    def bill(_, records):
        invoices.create(order="1")
        transaction.on_commit(lambda: commits.append(len(records)))
        if failures:
            raise failures.pop()

    consume(cluster, way, connection if way == "connection" else lambda: connection, bill)
    assert (invoices.count(), commits, once.offsets_of(connection, way)) == (1, [1], {("orders", 0): 1})


@pytest.mark.extended
@pytest.mark.needs("postgres")
def test_the_consumer_outlasts_a_crash_of_the_database(cluster, invoices):
    with postgres_server() as server:
        database, crashes = connections["postgres"], [server.restart_with]
        database.settings_dict["HOST"] = server.url.partition("host=")[2]
        with database.schema_editor() as editor:
            editor.create_model(invoices.model)

        def bill(*_):
            invoices.using("postgres").create(order="1")
            if crashes:
                crashes.pop()()

        consume(cluster, "crash", database, bill)
        assert invoices.using("postgres").count() == 1


def test_only_reads_may_bypass_the_transaction(cluster, invoices, tmp_path):
    for group, database in {"own": lambda: sqlite3.connect(tmp_path / "offsets"), "other": connections["other"]}.items():
        with pytest.raises(once.OnceError, match=r"pass django\.db\.connections\['default'\]"):
            consume(cluster, group, database, lambda *_: invoices.create(order="1"))
        consume(cluster, group, database, lambda *_: invoices.count())
    assert invoices.count() == 0


@pytest.mark.extended
def test_a_repeatable_write_outside_the_transaction_can_be_allowed(cluster, invoices, tmp_path):
    failures = [TimeoutError()]

    def replace_invoice(*_):
        invoices.all().delete()
        invoices.create(order="1")
        if failures:
            raise failures.pop()

    consume(cluster, "repeated", lambda: sqlite3.connect(tmp_path / "offsets"), replace_invoice, refuse_other_writes=False)
    assert invoices.count() == 1
    consume(cluster, "allowed", connections["other"], lambda *_: invoices.all().delete(), refuse_other_writes=False)
    assert invoices.count() == 0


@pytest.mark.extended
def test_the_consumer_for_asyncio_refuses_the_orm(cluster, invoices, tmp_path):
    async def main():
        engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/offsets")
        async with once.AsyncConsumer("async", ["orders"], engine, {"bootstrap_servers": cluster.bootstrap_servers}) as consumer:
            with pytest.raises(once.OnceError, match="outside the consumer's transaction"):
                await asyncio.wait_for(consumer.run(lambda *_: invoices.acreate(order="1")), 60)
        await engine.dispose()

    asyncio.run(main())
    assert invoices.count() == 0


@pytest.mark.extended
def test_a_missing_table_is_not_retried(invoices):
    with pytest.raises(OperationalError) as raised:
        invoices.using("other").count()
    assert not is_transient(raised.value)


@pytest.mark.extended
def test_the_examples_of_the_django_page_work(cluster, invoices):
    page = {"Invoice": invoices.model}
    exec("".join(re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)), page)
    page["consume"](cluster.bootstrap_servers, SimpleNamespace(is_set=invoices.exists))
    assert invoices.get().order == "order 1"

    cluster.create_queue("mails")
    for statement in outbox.create_statements("sqlite"):
        connection.cursor().execute(statement)
    with suppress(KeyError), transaction.atomic():
        page["create_invoice"](16)
        raise KeyError
    page["create_invoice"](17)
    assert cluster.relay_outbox(f"sqlite:///{connection.settings_dict['NAME']}") == 1
    assert [job.value for job in cluster.records("mails")] == [b'{"order":17}']
