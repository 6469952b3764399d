"""Helpers that create open and hanging transactions for the console's tests."""

from dataclasses import replace

from confluent_kafka import Producer

from quorumlog.admin.transactions import Transactions

LARGE = 2**62 + 1


def open_transaction(servers, name, topic, partitions=(0,), *, records=3, settings=()):
    """Begin a transaction, write `records` records to each partition, and return its producer without committing."""
    producer = Producer({"bootstrap.servers": servers, "transactional.id": name, "log_level": 0, **dict(settings)})
    producer.init_transactions(30)
    producer.list_topics(topic, 30)
    producer.begin_transaction()
    for partition in list(partitions) * records:
        producer.produce(topic, b"x", partition=partition)
    assert producer.flush(30) == 0
    return producer


def hide_transactional_id(monkeypatch, name, *, hanging_s=0):
    """Hide a transactional id from listings, so that its transaction appears to hang.

    This imitates the loss of a coordinator's log. No client can make a transaction hang.
    """
    monkeypatch.setattr("quorumlog.web.console.api.transactions.HANGING_S", hanging_s)
    listed = Transactions.all
    monkeypatch.setattr(
        Transactions,
        "all",
        lambda *given, **named: [transaction for transaction in listed(*given, **named) if transaction.transactional_id != name],
    )


def enlarge_producer_ids(monkeypatch):
    """Patch transaction listings to report the producer id LARGE, which a float cannot represent exactly."""
    listed = Transactions.all

    def enlarged(self, **filters):
        return [transaction if filters else replace(transaction, producer_id=LARGE) for transaction in listed(self, **filters)]

    monkeypatch.setattr(Transactions, "all", enlarged)
