"""Tests that a backup has the delayed records that wait, and that a restore delivers each of them once."""

import json
import random
from unittest import mock

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup import waiting
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.cut import Ambiguous
from quorumlog.admin.backup.files import TopicWriter
from quorumlog.admin.backup.waiting_replay import WaitingReplay
from quorumlog.admin.configs import Resource
from quorumlog.admin.delays import Delays
from quorumlog.admin.errors import Unsupported
from quorumlog.cli.main import quorumlog as command
from quorumlog.testing import Cluster
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.delay_entries import CANCELLATION, DelayEntry, EntryType, Item, build_entry
from quorumlog.wire.records.record import Record, build_batch
from tests.admin.backing_up import ask, send, values
from tests.support.waiting import wait_until

DELAYS = {"quorumlog.delay.enable": "true"}
HOUR_MS = 3_600_000


@pytest.fixture
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client


def delay(cluster, topic, *texts, hours=1):
    for text in texts:
        send(cluster, topic, text, headers={"deliver-after-ms": str(hours * HOUR_MS), "deliver-id": text, "trace": "7"})


def listed(admin, topic):
    return [(record.partition, record.due_ms, record.id, record.key) for record in admin.delays.records(topic)]


def test_a_restore_delays_the_records_again_even_if_delays_were_switched_off(cluster, admin, tmp_path):
    cluster.create_topic("timers", partitions=2, configs=DELAYS)
    send(cluster, "timers", "a")
    delay(cluster, "timers", "c", hours=2)
    delay(cluster, "timers", "b", "x")
    admin.delays.cancel("timers", "x")
    admin.configs.alter(Resource.topic("timers"), {"quorumlog.delay.enable": None})
    assert json.loads(ask(cluster, f"backup create {tmp_path} --output json").stdout)[0]["delayed_records"] == 2
    assert "delayed records" in ask(cluster, f"backup restore {tmp_path} --prefix new-").stdout
    assert listed(admin, "new-timers") == listed(admin, "timers")
    assert admin.configs.of_topic("new-timers")["quorumlog.delay.enable"] == "false"
    assert values(cluster, "new-timers") == "a"
    cluster.advance(7300)
    wait_until(lambda: values(cluster, "new-timers") == "abc")
    restored, original = ([record.headers for record in cluster.records(name)] for name in ("new-timers", "timers"))
    assert restored == original


def test_each_generation_has_a_record_either_as_delivered_or_as_waiting(cluster, admin, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    delay(cluster, "timers", "a")
    delay(cluster, "timers", "b", hours=3)
    ask(cluster, f"backup create {tmp_path}")
    cluster.advance(3700)
    wait_until(lambda: values(cluster, "timers"))
    with mock.patch.object(waiting, "_entry_ranges", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup create {tmp_path}", status=1)
    assert "may be delivered twice" in ask(cluster, f"backup restore {tmp_path} --prefix torn-", status=1).stderr
    ask(cluster, f"backup create {tmp_path}")
    assert "--generation has those" in ask(cluster, f"backup restore {tmp_path} --prefix old- --until 1s", status=1).stderr
    for generation in (1, 2):
        ask(cluster, f"backup restore {tmp_path} --generation {generation} --rename timers=of-{generation}")
    cluster.advance(7200)
    wait_until(lambda: values(cluster, "of-1") == "ab" == values(cluster, "of-2"))


def test_overdue_records_keep_their_order_and_an_expired_event_id_drops_none(cluster, tmp_path):
    cluster.create_topic("timers", configs=DELAYS | {"quorumlog.dedup.window.ms": "600000"})
    send(cluster, "timers", "x", headers={"event-id": "daily"})
    send(cluster, "timers", "x", headers={"event-id": "daily", "deliver-after-ms": str(2 * HOUR_MS)})
    delay(cluster, "timers", "a")
    ask(cluster, f"backup create {tmp_path}")
    cluster.advance(7300)
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    wait_until(lambda: values(cluster, "new-timers") == "xax" == values(cluster, "timers"))


def test_a_delivery_after_the_generation_or_the_time_is_a_loss(cluster, admin, tmp_path):
    for name in ("deleted", "kept"):
        cluster.create_topic(name, configs=DELAYS)
        delay(cluster, name, "a")
    ask(cluster, f"backup create {tmp_path}")
    cluster.advance(3700)
    wait_until(lambda: values(cluster, "deleted") and values(cluster, "kept"))
    with mock.patch.object(waiting, "_entry_ranges", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup create {tmp_path}", status=1)
    admin.topics.delete("deleted")
    ask(cluster, f"backup create {tmp_path}")
    assert "delivered twice" in ask(cluster, f"backup restore {tmp_path} --topic deleted", status=1).stderr
    assert "waited at that time" in ask(cluster, f"backup restore {tmp_path} --topic kept --prefix a --until 1s", status=1).stderr


def test_a_repeated_restore_notices_the_delayed_records_of_another_client(cluster, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    delay(cluster, "timers", "a")
    ask(cluster, f"backup create {tmp_path}")
    with mock.patch.object(waiting, "_parked_hashes", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup restore {tmp_path} --prefix new-", status=1)
    delay(cluster, "new-timers", "b")
    assert "another client" in ask(cluster, f"backup restore {tmp_path} --prefix new-", status=1).stderr


def test_an_interrupted_restore_sends_no_record_twice(cluster, admin, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    send(cluster, "timers", "a")
    delay(cluster, "timers", "b")
    delay(cluster, "timers", "c", "d", hours=2)
    ask(cluster, f"backup create {tmp_path}")
    cluster.advance(3700)
    blocks = waiting.Waiting.blocks
    with (
        mock.patch.object(waiting.Waiting, "blocks", lambda *arguments: [next(blocks(*arguments)).part(0, 2)]),
        mock.patch("quorumlog.admin.records.targets.settle", side_effect=KeyboardInterrupt),
    ):
        ask(cluster, f"backup restore {tmp_path} --prefix new-", status=1)
    wait_until(lambda: values(cluster, "new-timers") == "ab")
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    assert [record.id for record in admin.delays.records("new-timers")] == ["c", "d"]
    assert values(cluster, "new-timers") == "ab"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_the_restored_records_are_those_of_the_leaders_table(cluster, admin, tmp_path, seed):
    rng = random.Random(seed)
    cluster.create_topic("timers", partitions=2, configs=DELAYS)
    plain = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    transactional = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "timers"})
    transactional.init_transactions(30)
    for step in range(40):
        producer = rng.choice([plain, transactional])
        if producer is transactional:
            producer.begin_transaction()
        for _ in range(rng.randint(1, 5)):
            name = str(rng.randrange(15))
            delayed = {"deliver-after-ms": str(rng.choice([0, 1, 2]) * HOUR_MS), "deliver-id": name}
            headers = rng.choice([delayed, delayed, delayed, {"deliver-cancel": name}, {"deliver-cancel": f"@{step}"}, {}])
            producer.produce("timers", b"value", f"key {step}", rng.randrange(2), headers=headers)
        assert producer.flush(30) == 0
        if producer is transactional:
            rng.choice([producer.commit_transaction, producer.abort_transaction])(30)
        if step == 20:  # this moves the waiting records
            admin.topics.delete_records({place: end for place, (_, end) in admin.topics.watermarks(places(admin)).items()})
    wait_until(lambda: sum(count.waiting for count in admin.delays.counts("timers")) == len(listed(admin, "timers")))
    cluster.advance(5)
    ask(cluster, f"backup create {tmp_path} --topic timers")
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    assert listed(admin, "new-timers") == listed(admin, "timers") != []


def places(admin):
    return admin.topics.describe("timers").places()


def test_a_run_takes_another_cut_if_the_entries_were_freed_meanwhile(cluster, admin, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    delay(cluster, "timers", "a")
    deletions = [{TopicPartition("timers", 0): 2}]
    append = TopicWriter.append

    def append_and_delete(writer, block):
        append(writer, block)
        if deletions:
            admin.topics.delete_records(deletions.pop())

    with mock.patch.object(TopicWriter, "append", autospec=True, side_effect=append_and_delete) as appending:
        ask(cluster, f"backup create {tmp_path}")
    assert appending.call_count == 2
    ask(cluster, f"backup restore {tmp_path} --prefix new- --without-deleted")
    assert listed(admin, "new-timers") == listed(admin, "timers") != []


def test_records_that_a_leader_cannot_return_are_a_loss(cluster, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    with mock.patch.object(Delays, "entry_ranges", side_effect=Unsupported("no such report")):
        ask(cluster, f"backup create {tmp_path}")
        delay(cluster, "timers", "a")
        assert "lacks the delayed records" in ask(cluster, f"backup create {tmp_path}", status=1).stderr
    ask(cluster, f"backup restore {tmp_path} --prefix new-", status=1)


def test_the_records_are_verified_and_deleted_with_their_generation(cluster, tmp_path):
    for name in ("timers", "unread"):
        cluster.create_topic(name, configs=DELAYS)
        delay(cluster, name, "a")
    ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup create {tmp_path} --topic timers --keep-earlier 0s")
    stored = sorted(tmp_path.glob("waiting/*/topics/*/*.records"))
    assert [(path.parts[-4], path.parts[-2]) for path in stored] == [("000001", "unread"), ("000002", "timers")]
    assert not (tmp_path / "waiting/000001/topics/timers").exists()
    assert Catalogue(tmp_path).load().format == 3
    assert CliRunner().invoke(command, ["backup", "verify", str(tmp_path)]).exit_code == 0
    stored[0].write_bytes(stored[0].read_bytes()[:-1] + b"?")
    verified = CliRunner().invoke(command, ["backup", "verify", str(tmp_path)])
    assert verified.exit_code == 1 and stored[0].name in verified.stderr


def test_an_object_store_keeps_the_records_of_the_remaining_generations(cluster, admin, tmp_path):
    cluster.create_topic("timers", configs=DELAYS)
    delay(cluster, "timers", "a")
    for _ in range(2):
        ask(cluster, f"backup create file://{tmp_path}/backup --keep-earlier 0s")
    assert [path.parts[-4] for path in tmp_path.glob("backup/waiting/*/topics/*/*.records")] == ["000002"]
    ask(cluster, f"backup restore file://{tmp_path}/backup --prefix new-")
    assert listed(admin, "new-timers") == listed(admin, "timers")


# --- the replay at a cut that is not idle


def replayed(*entries, late=(), end=None):
    """Replay entries, each followed by a batch of records, and return the origins of what waits. Entry i has the offset 2i."""
    replay = WaitingReplay(late, lambda item, _time_ms: item.origin)
    batches = [batch for entry in entries for batch in (build_entry(entry, 0), build_batch([Record()]))]
    for offset, batch in enumerate(batches[:end]):
        replay.apply(read_header(batch)._replace(base_offset=offset), batch, is_aborted=False)
    return replay.waiting()


PARKED = DelayEntry(EntryType.PARKED, [Item(1, 100, b"call", b"body")])
DELIVERED = DelayEntry(EntryType.DELIVERED, offsets=[1])
CANCELLING = DelayEntry(EntryType.PARKED, [Item(3, CANCELLATION, b"call", b"")], producer_id=7)


def test_an_entry_counts_only_if_its_batch_is_below_the_cut():
    assert [replayed(PARKED, DELIVERED, end=end) for end in range(5)] == [[], [], [1], [1], []]


def test_a_late_transaction_neither_delays_nor_cancels():
    assert replayed(PARKED, PARKED._replace(kind=EntryType.MOVED), late=[(1, 2)]) == []
    assert replayed(PARKED, CANCELLING, late=[(3, 4)]) == [1]
    assert replayed(PARKED, CANCELLING) == []


def test_an_effect_of_a_late_transaction_needs_another_cut():
    with pytest.raises(Ambiguous):
        replayed(PARKED, DELIVERED, late=[(1, 2)])
    with pytest.raises(Ambiguous):
        replayed(PARKED, CANCELLING, DELIVERED._replace(kind=EntryType.CANCELLED), late=[(3, 4)])


def test_a_cancellation_in_other_partitions_must_be_settled():
    targeting = CANCELLING._replace(items=[CANCELLING.items[0]._replace(body=b"targets")])
    with pytest.raises(Ambiguous):
        replayed(PARKED, targeting)
    assert replayed(PARKED, targeting, DelayEntry(EntryType.SETTLED, outcomes=[(2, True)])) == []


def test_a_move_does_not_undo_the_cancellation_of_a_transaction():
    with pytest.raises(Ambiguous):
        replayed(PARKED, CANCELLING, PARKED._replace(kind=EntryType.MOVED))
