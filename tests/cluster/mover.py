"""A service with kafka-python that moves records from one topic to another in transactions."""

import multiprocessing
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import kafka
import kafka.errors
from kafka.structs import OffsetAndMetadata

STUCK_S, STOP_S = 10.0, 60.0
PROCESSES = multiprocessing.get_context("spawn")


class Mover:
    """A service that copies records between topics, and commits its output and offsets in one transaction.

    A new instance replaces one that fails or hangs: kafka-python 3.0 may stall a transaction after its coordinator has moved,
    even if it knows the new coordinator (the simulator's clients continue). A hung instance cannot be closed and may resume
    later. So the instances run in a separate process, and no thread outlives the test.
    """

    def __init__(self, servers: str, source: str, target: str, group: str) -> None:
        self.source, self.target, self.group = source, target, group
        self._servers = servers
        self._key = f"moves-{source}"
        self._moved = PROCESSES.Value("q", 0)
        self._stop = PROCESSES.Event()

    @property
    def moved(self) -> int:
        return self._moved.value

    @contextmanager
    def running(self) -> Iterator[None]:
        process = PROCESSES.Process(target=self._run)
        process.start()
        try:
            yield
        finally:
            self._stop.set()
            process.join(STOP_S)
            process.kill()
            process.join()

    def _run(self) -> None:
        while not self._stop.is_set():
            instance = threading.Thread(target=self._run_instance, daemon=True)
            instance.start()
            moved, since = self.moved, time.monotonic()
            while instance.is_alive() and time.monotonic() - since < STUCK_S:
                instance.join(0.2)
                if self.moved != moved:
                    moved, since = self.moved, time.monotonic()

    def _run_instance(self) -> None:
        try:
            self._move()
        except kafka.errors.KafkaError as error:
            print(f"an instance of the mover failed: {error!r}", flush=True)

    def _move(self) -> None:
        writer = kafka.KafkaProducer(bootstrap_servers=self._servers, transactional_id=self._key)
        reader = kafka.KafkaConsumer(
            bootstrap_servers=self._servers,
            group_id=self.group,
            isolation_level="read_committed",
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            max_poll_records=25,
        )
        reader.assign([kafka.TopicPartition(self.source, number) for number in range(3)])
        try:
            writer.init_transactions()
            while not self._stop.is_set():
                self._transaction(reader, writer)
        finally:
            writer.close(timeout=0)
            reader.close()

    def _transaction(self, reader: Any, writer: Any) -> None:
        polled = reader.poll(timeout_ms=300)
        messages = [message for records in polled.values() for message in records]
        if not messages:
            return
        writer.begin_transaction()
        for message in messages:
            writer.send(self.target, message.value, partition=message.partition)
        offsets = {place: OffsetAndMetadata(records[-1].offset + 1, "", -1) for place, records in polled.items()}
        writer.send_offsets_to_transaction(offsets, self.group)
        writer.commit_transaction()
        with self._moved.get_lock():
            self._moved.value += len(messages)
