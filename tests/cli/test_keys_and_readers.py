"""Tests of key partitioning and other options of `produce`, `consume` and `tail`, on an in-memory cluster."""

import json
import random
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.records.partitioners import CRC32, MURMUR2, PARTITIONERS
from quorumlog.testing import Cluster

KEYS = [b"customer-%d" % 7**number for number in range(24)] + [b"\xff\xfe\x80", b"\x80"]
TOMBSTONES = b"".join(key + b":\n" for key in KEYS)

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def ask(run, cluster):
    def call(*words, text=None, status=0):
        result = run(*words, "-b", cluster.bootstrap_servers, text=text)
        assert result.exit_code == status, (result.output, result.exception)
        return result

    return call


def filled(cluster, partitioner=CRC32, keys=KEYS, topic=None, partitions=6, **fields):
    topic = topic or cluster.create_topic(partitions=partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "partitioner": partitioner.setting})
    for key in keys:
        producer.produce(topic, b"v", key, **fields)
    assert producer.flush(60) == 0
    return topic


def placed(cluster, topic, *, tombstones=False):
    return {(one.key, one.partition) for one in cluster.records(topic) if (one.value is None) == tombstones}


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("partitioner", PARTITIONERS.values(), ids=PARTITIONERS)
def test_produce_uses_the_partitioner_of_the_existing_records(ask, cluster, partitioner):
    """`produce` detects which of the three partitioners placed a topic's keys, and uses it for new records.

    librdkafka provides the expected partitions.
    """
    topic = filled(cluster, partitioner)
    assert placed(cluster, topic) == {(key, partitioner.partition(key, 6)) for key in KEYS}
    said = ask("produce", topic, "--key-separator", ":", "--tombstones", "--input=raw", text=TOMBSTONES).stderr
    assert placed(cluster, topic, tombstones=True) == placed(cluster, topic)
    assert (f"follow the partitioner {partitioner.name}" in said) == (partitioner is not MURMUR2)
    ask("produce", topic, "-k", "new", text="v")
    assert (b"new", partitioner.partition(b"new", 6)) in placed(cluster, topic)


@pytest.mark.extended
def test_tombstones_find_keys_that_follow_no_single_partitioner(ask, cluster):
    topic = filled(cluster, MURMUR2, KEYS[5:], filled(cluster, CRC32, KEYS[:15]))
    ask("produce", topic, "--key-separator", ":", "--tombstones", "--input=raw", text=TOMBSTONES)
    assert placed(cluster, topic, tombstones=True) == placed(cluster, topic)


@pytest.mark.extended
@pytest.mark.parametrize("option", [("--partitioner", "murmur2"), ("-X", "partitioner=murmur2_random")])
def test_a_chosen_partitioner_is_used_with_a_warning(ask, cluster, option):
    topic = filled(cluster)
    assert (
        "crc32 (librdkafka), not murmur2"
        in ask("produce", topic, "--key-separator", ":", "--tombstones", "--input=raw", *option, text=TOMBSTONES).stderr
    )
    assert placed(cluster, topic, tombstones=True) == {(key, MURMUR2.partition(key, 6)) for key in KEYS}


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize("is_here", [True, False])
@pytest.mark.parametrize("size", [4, 6, 12])
def test_an_import_keeps_keys_where_their_producers_put_them(ask, cluster, size, is_here):
    """Importing exported JSON keeps the original partitioner, even from another cluster or with another partition count."""
    old, new = filled(cluster), cluster.create_topic(partitions=size)
    lines = ask("consume", old, "-e", "--output", "json").stdout
    said = ask("produce", new, "--input", "json", text=lines if is_here else lines.replace(old, "elsewhere")).stderr
    assert placed(cluster, new) == {(key, CRC32.partition(key, size)) for key in KEYS}
    assert ("by their keys" in said) == (size != 6)


@pytest.mark.extended
def test_an_import_keeps_partitions_that_were_chosen_by_hand(ask, cluster):
    old, new = filled(cluster, partition=2), cluster.create_topic(partitions=6)
    ask("produce", new, "--input", "json", text=ask("consume", old, "-e", "--output", "json").stdout)
    assert placed(cluster, new) == placed(cluster, old)


@pytest.mark.extended
def test_markers_and_aborted_records_do_not_count(ask, cluster):
    """`tail -n` counts only committed records, and `consume --group --until-end` commits past markers and aborted ones."""
    topic = cluster.create_topic(partitions=1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": topic})
    producer.init_transactions(60)
    for number in range(9):
        producer.begin_transaction()
        producer.produce(topic, b"%d" % number)
        producer.flush(60)
        (producer.commit_transaction if number < 4 else producer.abort_transaction)(60)
    assert [ask("tail", topic, "-n", count, "--raw").stdout for count in (0, 1, 3, 9)] == ["", "3", "123", "0123"]
    member = ("consume", topic, "--group", topic, "--until-end", "--raw")
    assert [ask(*member, *more).stdout for more in (("--max", 1), (), ())] == ["0", "123", ""]
    with Admin(cluster.bootstrap_servers) as admin:
        assert admin.groups.offsets(topic) == {(topic, 0): 18}


@pytest.mark.extended
def test_consume_and_tail_accept_several_topics_or_a_pattern(ask, cluster):
    for name in ("eu-orders", "us-orders", "us-orders-old"):
        ask("produce", cluster.create_topic(name, partitions=2), "-p", 1, text=name)
    for words in (
        ("consume", "eu-orders", "us-orders", "-e"),
        ("consume", "-r", ".*-orders", "-e", "-p", 1),
        ("tail", "-r", "..-orders"),
    ):
        rows = sorted(line.split("\t")[:2] for line in ask(*words).stdout.splitlines())
        assert rows == [["eu-orders", "1:0"], ["us-orders", "1:0"]]
    assert "no topic matches 'orders'" in ask("consume", "-r", "orders", status=1).stderr


def test_produce_prints_offsets_and_preserves_binary_values(ask, cluster, tmp_path):
    topic, content = cluster.create_topic(partitions=2), bytes(range(256))
    assert ask("produce", topic, "-p", 1, "--print-offsets", text="a\n\nb\n").stdout == "1\t1:0\n3\t1:1\n"
    (tmp_path / "value").write_bytes(content)
    receipt = ask("produce", topic, "-p", 0, "--value-file", tmp_path / "value", "--print-offsets", "--output", "json").stdout
    assert json.loads(receipt) == {"topic": topic, "line": None, "partition": 0, "offset": 0}
    assert ask("consume", topic, "-p", 0, "-e", "--raw").stdout_bytes == content


def test_csv_rows_become_records_until_an_invalid_row(ask, cluster):
    topic = cluster.create_topic(partitions=1)
    failed = ask("produce", topic, "--input", "csv", "--key", "id", text="id;n\r\nc1;1,5\r\nc2\r\n".encode("utf-8-sig"), status=1)
    assert "line 3: it has 1 field," in failed.stderr and "the 1 record before it was sent" in failed.stderr
    assert [(one.key, one.value) for one in cluster.records(topic)] == [(b"c1", b'{"id": "c1", "n": "1,5"}')]


@pytest.mark.extended
def test_client_properties_are_accepted_only_where_they_apply(run, ask, cluster):
    """`-X` takes connection properties on any command, and librdkafka's only where it is used; errors hide secrets."""
    topic = cluster.create_topic()
    assert topic in run("topics", "list", "-X", f"bootstrap.servers={cluster.bootstrap_servers}").stdout
    assert "linger.ms" in ask("topics", "list", "-X", "linger.ms=1", status=2).stderr
    ask("produce", topic, "-X", "acks=1", "-X", "linger.ms=0", text="a")
    assert "lingr.ms" in ask("produce", topic, "-X", "lingr.ms=0", text="a", status=1).stderr
    assert "cannot be changed" in ask("copy", topic, "copied", "-X", "enable.idempotence=false", status=1).stderr
    assert "secret" not in ask("topics", "list", "-X", "sasl.password:secret", status=2).stderr


@pytest.mark.extended
@pytest.mark.parametrize("words", [("consume", "-e", "--group", "full"), ("produce", "--print-offsets")])
def test_a_full_disk_is_one_line(cluster, words):
    """If the output device is full, the command fails with a one-line error, and commits no offset of an unprinted record."""
    command = [sys.executable, "-m", "quorumlog.cli.main", *words, filled(cluster), "-b", cluster.bootstrap_servers]
    with Path("/dev/full").open("wb") as full:
        done = subprocess.run(command, input=b"a\n", stdout=full, stderr=subprocess.PIPE, check=False, timeout=100)
    assert (done.returncode, done.stderr.splitlines()[-1]) == (1, b"Error: cannot write the output: No space left on device")
    assert b"Traceback" not in done.stderr
    with Admin(cluster.bootstrap_servers) as admin:
        assert not any(admin.groups.offsets("full").values())


@pytest.mark.extended
def test_a_tab_as_the_key_separator_can_be_written_with_a_backslash(ask, cluster):
    topic = cluster.create_topic(partitions=1)
    ask("produce", topic, "--key-separator", r"\t", text='a\t{"text": "x\\ty"}\nb\\tz\n')
    assert [(one.key, one.value) for one in cluster.records(topic)] == [(b"a", rb'{"text": "x\ty"}'), (b"b", b"z")]


@pytest.mark.extended
def test_a_record_that_is_too_large_names_the_limit(ask, cluster):
    topic = cluster.create_topic(partitions=1, configs={"max.message.bytes": 2000})
    result = ask("produce", topic, text="x" * 3000, status=1)
    assert "3000 bytes" in result.output and "max.message.bytes=2000" in result.output


def test_records_below_the_limit_of_a_topic_are_stored_however_many_they_are(ask, cluster):
    topic = cluster.create_topic(partitions=1, configs={"max.message.bytes": 2000})
    ask("produce", topic, text=("x" * 500 + "\n") * 50)
    assert len(cluster.records(topic)) == 50


@pytest.mark.extended
@pytest.mark.parametrize("words", [("--group", ""), ("-X", "group.id=")])
def test_an_empty_group_is_refused(cluster, words):
    """`consume` refuses an empty group name, which would make librdkafka abort the process."""
    command = [Path(sys.executable).with_name("quorumlog"), "consume", filled(cluster), "-e", "-b", cluster.bootstrap_servers]
    done = subprocess.run([*command, *words], capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (1, "Error: the name of a group must not be empty\n")


@pytest.mark.extended
def test_dead_letters_are_replayed_into_a_topic_with_a_low_limit(ask, cluster):
    source, letters = cluster.create_topic(partitions=1, configs={"max.message.bytes": 20_000}), cluster.create_topic()
    values = [random.Random(number).randbytes(1000) for number in range(200)]
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for value in values:
        producer.produce(letters, value, partition=0, headers={"__connect.errors.topic": source})
    assert producer.flush(60) == 0
    ask("dlq", "replay", letters, "--to-source")
    assert [one.value for one in cluster.records(source)] == values
