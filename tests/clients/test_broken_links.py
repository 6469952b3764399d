"""Tests that librdkafka and Java, with their defaults, continue while links between node processes stay broken.

The nodes use TLS, and have a network namespace each. One end of each broken link leads a partition, and coordinates all clients.
"""

import time
from contextlib import ExitStack, closing
from functools import partial

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from tests.chaos.local_target import LocalTarget
from tests.clients.access import Access
from tests.clients.catalogue import CLIENTS
from tests.clients.dead_machine.scene import DeadMachineCluster
from tests.clients.dead_machine.trials import ConsumerTrial, ProducerTrial, TransactionTrial
from tests.clients.driver import Client
from tests.clients.stage import WAIT_S
from tests.support.waiting import wait_until

PROGRESS_WITHIN_S = 15
SETTINGS = {"offsets_topic_num_partitions": "3", "transaction_state_log_num_partitions": "3", "leader_rebalance_interval_s": "1"}
TRIALS = {
    "consumer": ConsumerTrial,
    "consumer, KIP-848": partial(ConsumerTrial, settings={"group.protocol": "consumer"}),
    "idempotent producer": ProducerTrial,
    "transactions": TransactionTrial,
}


@pytest.mark.extended
@pytest.mark.needs("networks", "java")
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("unreachable", "rule"),
    [
        (("other",), "drop"),
        pytest.param(("controller",), "drop", marks=pytest.mark.nightly),
        pytest.param(("controller", "other"), "drop", marks=pytest.mark.nightly),
        pytest.param(("controller", "other"), "reject", marks=pytest.mark.nightly),
    ],
    ids=lambda value: value if isinstance(value, str) else " and ".join(value),
)
def test_clients_continue_while_a_node_is_cut_off_from(unreachable, rule, tmp_path):
    with ExitStack() as stack:
        target = stack.enter_context(closing(LocalTarget(SETTINGS)))
        commands = {name: CLIENTS[name](Access(target.bootstrap)) for name in ("confluent-kafka", "java")}
        target.start()
        clients = [stack.enter_context(closing(Client(name, command, tmp_path / name))) for name, command in commands.items()]
        cluster = DeadMachineCluster(target, victim_coordinates=True)
        stack.enter_context(cluster.feeding())
        trials = {}
        for title, start in TRIALS.items():
            for client in clients:
                trials[client.name, title] = trial = start(cluster, client)
                wait_until(trial.is_running, f"{client.name}, {title}: it has begun", timeout_s=WAIT_S)

        cut = target.links.cut if rule == "drop" else target.links.reject
        for role in unreachable:
            cut(cluster.victim, getattr(cluster, role))
            cut(getattr(cluster, role), cluster.victim)
        cut_at = time.monotonic()
        wait_until(lambda: all(trial.is_done(cut_at) for trial in trials.values()), "the clients finish", timeout_s=90, pause_s=1)

        results = {name: trial.result(cut_at) for name, trial in trials.items()}
        print(*results.items(), sep="\n")
        assert {name: result.harms for name, result in results.items() if result.harms} == {}
        assert max(max(result.dead_s or 0, result.healthy_s) for result in results.values()) < PROGRESS_WITHIN_S
        with Admin(cluster.address) as admin:
            if len(unreachable) == 1:  # otherwise the node counts as down
                ends = {cluster.victim, getattr(cluster, unreachable[0])}
                assert [{link.source, link.target} for link in check_health(admin).broken_links] == [ends, ends]
            target.links.heal()
            wait_until(lambda: check_health(admin).healthy, "the cluster is healthy", timeout_s=WAIT_S, pause_s=0.5)
