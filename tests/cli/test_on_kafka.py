"""Tests that the commands that need only Kafka's protocol also work against Apache Kafka."""

from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import expect
from tenacity import Retrying, stop_after_delay, wait_fixed

from quorumlog.admin import Admin, Servers
from quorumlog.admin.groups import Commit
from quorumlog.admin.quotas import Limit
from quorumlog.web.console import Console, ConsoleSettings
from tests.cli import portable_scenarios
from tests.cli.conftest import Run
from tests.cli.in_step import in_step
from tests.clients.cache import LackingError
from tests.clients.kafka_peer import KafkaCluster
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until
from tests.web.browsing import Tab, chromium
from tests.web.conftest import Api
from tests.web.forms import confirm, press
from tests.web.shop import write

pytestmark = [pytest.mark.needs("java"), pytest.mark.timeout(600)]  # seven JVMs start


@pytest.fixture(scope="module")
def kafka() -> Iterator[KafkaCluster]:
    try:
        cluster = KafkaCluster(3)
        with cluster:
            yield cluster
    except LackingError as error:
        skip_or_fail(str(error))


@pytest.mark.nightly
@pytest.mark.parametrize(
    "test",
    [
        portable_scenarios.a_hot_partition_and_a_better_key,
        portable_scenarios.what_holds_a_group_back,
        portable_scenarios.a_backup_continues_and_is_restored,
        portable_scenarios.a_backup_notices_what_the_cluster_loses,
        portable_scenarios.a_topic_is_copied,
        portable_scenarios.the_service_of_the_page_about_retries,
        portable_scenarios.what_fills_the_disks,
        portable_scenarios.settings_of_all_brokers_at_once,
        portable_scenarios.a_partition_is_explained,
        portable_scenarios.health_names_what_is_missing,
    ],
    ids=lambda scenario: f"test_{scenario.__name__}",
)
def test_a_command_test_also_passes_on_apache_kafka(run: Run, kafka: KafkaCluster, test: Callable[..., None]) -> None:
    """Selected command tests that were written for quorumlog pass unchanged against Apache Kafka."""
    test(in_step(run, kafka.bootstrap_servers, is_kafka=True), kafka)


@pytest.mark.extended
def test_offsets_quotas_and_users_on_apache_kafka(kafka: KafkaCluster) -> None:
    """`Admin` manages group offsets, quotas and SCRAM users on Apache Kafka.

    The checks retry, because Kafka's brokers apply a change shortly after the response.
    """
    with Admin(kafka.bootstrap_servers, timeout_s=60) as admin:
        first, second = admin.topics.create("offsets-by-hand", partitions=2).places()
        admin.groups.commit("by-hand", {first: 0, second: Commit(7, "note")})
        admin.groups.delete_offsets("by-hand", [first])
        assert admin.groups.commits(["by-hand"]) == {"by-hand": {second: Commit(7, "note")}}
        admin.groups.delete("by-hand")
        assert admin.groups.find("by-hand") is None
        admin.users.create("ann", "secret")
        admin.quotas.alter({"user": "ann"}, {"producer_byte_rate": 1000})
        for attempt in Retrying(stop=stop_after_delay(30), wait=wait_fixed(0.1), reraise=True):
            with attempt:
                assert admin.quotas.describe({"user": "ann"}) == [Limit({"user": "ann"}, "producer_byte_rate", 1000)]
                assert sorted(admin.users.all()["ann"]) == ["SCRAM-SHA-256", "SCRAM-SHA-512"]
        admin.users.delete("ann")


@pytest.mark.extended
def test_the_console_on_apache_kafka(kafka: KafkaCluster) -> None:
    """The console works against Apache Kafka, and reports features that only quorumlog has as unsupported."""
    with Admin(kafka.bootstrap_servers, timeout_s=60) as admin:
        (place,) = admin.topics.create("shown", partitions=1, replication_factor=2).places()
        write(kafka, "shown", 3)
        admin.groups.commit("viewers", {place: 1})
    with Console(ConsoleSettings(Servers(kafka.bootstrap_servers), port=0)) as console, (api := Api(console)).http:
        for attempt in Retrying(stop=stop_after_delay(60), wait=wait_fixed(0.5), reraise=True):
            with attempt:
                assert not api.get("cluster")["is_quorumlog"]
                assert len(api.get("partition", topic="shown", partition=0)["placement"]["in_sync"]) == 2
                assert api.get("group", name="viewers")["lag"] == "2"
                assert api.get("group/explanation", name="viewers")["findings"][0]["kind"] == "no_members"
                assert api.get("node/settings", node=1) and api.get("node", node=1)["version"] is None
                assert len(api.post("records/page", {"topic": "shown"})["records"]) == 3
                for path in ("cluster/map", "cluster/quorum", "cluster/disks", "moves", "topics", "groups", "transactions"):
                    api.get(path)
        for path in ("cluster/events", "balance", "schemas"):
            assert api.get(path, expect=501)["error"]["kind"] == "unsupported"


@pytest.mark.nightly
def test_the_pages_of_the_console_on_apache_kafka(kafka: KafkaCluster) -> None:
    """A person reads records, resets and deletes a group, and deletes the topic."""
    with Admin(kafka.bootstrap_servers, timeout_s=60) as admin:
        (place,) = admin.topics.create("browsed", partitions=1, replication_factor=2).places()
        write(kafka, "browsed", 3)
        admin.groups.commit("people", {place: 1})
        with Console(ConsoleSettings(Servers(kafka.bootstrap_servers), port=0)) as console, chromium() as browser:
            tab = Tab(browser, console.url)
            page = tab.open("records?topic=browsed")
            expect(page.get_by_text("3 records", exact=True)).to_be_visible()
            expect(tab.open("schemas").get_by_text("--registry URL")).to_be_visible()
            press(tab.open("group?name=people"), "Reset offsets", "Preview")
            confirm(page, "Commit these offsets")
            assert admin.groups.offsets("people") == {place: 0}
            press(page, "Delete")
            confirm(page, "Delete group")
            expect(tab.open("topic?name=browsed").get_by_role("heading", name="browsed")).to_be_visible()
            press(page, "Delete")
            page.get_by_label("to confirm").fill("browsed")
            confirm(page, "Delete topic")
            wait_until(lambda: admin.topics.find("browsed") is None)
            assert not tab.errors
