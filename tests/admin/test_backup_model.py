"""Tests of backup and restore against a model, with random changes, interrupted commands and an emptied cluster.

The clusters run in memory, because the simulator cannot run librdkafka. `python -m tests.admin.test_backup_model COUNT [SEED]`
runs fresh seeds, or those from SEED on.
"""

import random
import sys
import tempfile
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from unittest import mock

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup import catalogue
from quorumlog.admin.backup.verify import check
from quorumlog.admin.topics import LATEST
from quorumlog.cli.main import quorumlog as command
from quorumlog.testing import Cluster
from tests.admin.backing_up import SETTINGS, ask, contents, listed, send, values

PRICES = TopicPartition("prices", 0)


@dataclass
class State:
    records: dict = field(default_factory=dict)  # by topic, a letter for each
    offsets: dict = field(default_factory=dict)  # by group and topic
    prices: dict = field(default_factory=dict)  # the keys of a compacted topic
    readers: set = field(default_factory=set)  # the principals with an ACL


@contextmanager
def empty_cluster():
    with Cluster(nodes=1, settings=SETTINGS) as cluster, Admin(cluster.bootstrap_servers) as admin:
        yield cluster, admin


def read_cluster_state(cluster, admin):
    commits = admin.groups.commits(admin.groups.all())
    prices = {record.key: record.value for record in cluster.records("prices")}
    return State(
        {name: values(cluster, name) for name in admin.metadata().topics if name.startswith("log-")},
        {(group, partition.topic): commit.offset for group in commits for partition, commit in commits[group].items()},
        {key: value for key, value in prices.items() if value is not None},
        {acl.principal for acl in admin.acls.describe()},
    )


def change(rng, cluster, admin, state):
    """Make one random change in the cluster and in the model."""
    kinds = ["create", "write", "write", "commit", "commit", "price", "price", "acl", "drop group", "drop topic"]
    kind = rng.choice(kinds) if state.records else "create"
    topic = f"log-{rng.getrandbits(40)}" if kind == "create" else rng.choice(sorted(state.records))
    name = rng.choice(["ann", "bob"])
    if kind == "create":
        state.records[cluster.create_topic(topic, partitions=1)] = ""
    elif kind == "write":
        letters = "".join(rng.choices("abcdef", k=3))
        send(cluster, topic, *letters)
        state.records[topic] += letters
    elif kind == "commit":
        state.offsets[name, topic] = rng.randint(0, len(state.records[topic]))
        admin.groups.commit(name, {TopicPartition(topic, 0): state.offsets[name, topic]})
    elif kind == "price":
        if state.prices.pop(name.encode(), None) is None:
            state.prices[name.encode()] = rng.randbytes(2)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
        producer.produce("prices", state.prices.get(name.encode()), name)
        assert producer.flush(60) == 0
        admin.logs.wait_for_compaction("prices", admin.logs.compact("prices"))
    elif kind == "acl":
        verb = "delete" if f"User:{name}" in state.readers else "create --operation read --resource topic:prices"
        ask(cluster, f"acls {verb} --user {name} --yes")
        state.readers ^= {f"User:{name}"}
    elif kind == "drop group" and any(group == name for group, _ in state.offsets):
        ask(cluster, f"groups delete {name} --yes")
        state.offsets = {key: offset for key, offset in state.offsets.items() if key[0] != name}
    elif kind == "drop topic":
        cluster.delete_topic(topic)
        del state.records[topic]
        state.offsets = {key: offset for key, offset in state.offsets.items() if key[1] != topic}


def run_with_interruption(cluster, line, documents):
    """Run a command, interrupt it if it tries to write more than `documents` files, and return whether it finished."""
    written, replace_file = count(), catalogue.replace_file

    def replace_or_stop(*paths):
        if next(written) >= documents:
            raise KeyboardInterrupt
        replace_file(*paths)

    with mock.patch.object(catalogue, "replace_file", replace_or_stop):
        result = CliRunner().invoke(command, [*line.split(), "-b", cluster.bootstrap_servers])
    assert (result.exit_code == 0) == (next(written) <= documents), (result.output, result.exception)
    return result.exit_code == 0


def with_all_copied(newest, known, directory):
    """Return the newest generation's state, with the deleted topics and the records that interrupted runs have copied.

    `known` has the last records of each topic, the last offsets that a run has saved of it, and the prices by end offset.
    """
    stored = catalogue.Catalogue(directory)
    names = [name for name in stored.load().topics if name.startswith("log-")]
    records = {name: known.records[name][: stored.load_topic(name).records] for name in names}
    assert all(records[name].startswith(letters) for name, letters in newest.records.items())
    return State(records, known.offsets, known.prices[stored.load_topic("prices").partitions[0].next], newest.readers)


def check_random_backups(seed, root):
    rng, state, directory = random.Random(seed), State(), root / "backup"
    create = f"backup create {directory}"
    with empty_cluster() as (cluster, admin):
        cluster.create_topic("prices", partitions=1, configs={"cleanup.policy": "compact", "delete.retention.ms": 0})
        run_with_interruption(cluster, create, rng.randrange(7))
        ask(cluster, create)
        saved = {number: State() for number in listed(directory)}
        known = State(prices={0: {}})
        for _ in range(6):
            for _ in range(rng.randrange(7)):
                change(rng, cluster, admin, state)
            has_ended = run_with_interruption(cluster, create + rng.choice(["", "", " --keep-earlier 0s"]), rng.randrange(26))
            newest = listed(directory)[-1]
            assert not (has_ended and newest in saved)
            known.records |= state.records
            known.prices[admin.topics.offsets([PRICES], LATEST)[PRICES]] = dict(state.prices)
            if newest not in saved:
                saved[newest] = deepcopy(state)
                of_deleted = {key: offset for key, offset in known.offsets.items() if key[1] not in state.records}
                known.offsets = of_deleted | state.offsets
            assert check(catalogue.Catalogue(directory)).problems == []
    earlier = rng.choice(listed(directory))
    for option, expected in (("", with_all_copied(saved[newest], known, directory)), (f"--generation {earlier}", saved[earlier])):
        with empty_cluster() as (cluster, admin):
            for documents in (rng.randrange(12), 1000):
                before = contents(directory)
                ask(cluster, create, status=1)
                assert contents(directory) == before
                run_with_interruption(cluster, f"backup restore {directory} --rules {option}", documents)
            assert read_cluster_state(cluster, admin) == expected
            if not option:
                ask(cluster, create, status=1)
                ask(cluster, f"backup create {root}/next")


@pytest.mark.slow
def test_a_restore_gives_the_state_of_a_generation(tmp_path):
    check_random_backups(1, tmp_path)


if __name__ == "__main__":
    first = int(sys.argv[2]) if sys.argv[2:] else random.randrange(1 << 32)
    for fresh in range(first, first + int(sys.argv[1])):
        print("seed", fresh, flush=True)
        with tempfile.TemporaryDirectory() as folder:
            check_random_backups(fresh, Path(folder))
