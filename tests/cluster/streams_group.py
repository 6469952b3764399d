"""Helpers that form a Kafka Streams group on a running cluster with raw requests."""

from quorumlog.admin import Admin
from quorumlog.coordinators.groups.streams.tasks import NO_TASKS, tasks_body
from tests.coordinators.streams.stage import HEARTBEAT, joining, part
from tests.local.memory.client import Client
from tests.support.waiting import wait_until
from tests.web.shop import write


def heartbeat(cluster, body):
    with Client(cluster, cluster.coordinator(body["group_id"])) as client:
        return client.send((HEARTBEAT, 1), **body).response()


def start_application(cluster, group):
    """Form a stable streams group of two members, each with an active and a standby task.

    The group has committed the first of three input records.
    """
    cluster.create_topic(f"{group}-in", partitions=2)
    cluster.create_topic(f"{group}-few", partitions=1)
    write(cluster, f"{group}-in", 3, partition=0)
    cluster.configure_group(group, {"streams.num.standby.replicas": "1", "streams.initial.rebalance.delay.ms": "0"})
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit(group, {(f"{group}-in", 0): 1})
        subtopology = part("0", f"{group}-in {group}-few", logs=f"{group}-changelog")
        epochs = {member: heartbeat(cluster, joining(group, member, subtopology)).member_epoch for member in "ab"}

        def is_stable():
            for member, epoch in epochs.items():
                body = {"group_id": group, "member_id": member, "member_epoch": epoch} | tasks_body(NO_TASKS)
                epochs[member] = heartbeat(cluster, body).member_epoch
            return admin.groups.describe(group).state == "stable"

        wait_until(is_stable, f"group {group} is stable", timeout_s=90)
