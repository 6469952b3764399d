"""Tests of the `quorumlog mirror` commands between two single-node clusters."""

import json
from contextlib import suppress
from urllib.request import Request, urlopen

import pytest

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.mirrors import control
from quorumlog.admin.mirrors.status import mirror_names, read_status, resource_of
from tests.mirror.operating import TIMEOUT_S, create, data, on_virtual_time, producer_of, run, values, wait_for, write
from tests.support.waiting import wait_until


@pytest.fixture
def old(start):
    return start({})


@pytest.fixture
def new(start, old):
    """The destination cluster. After the test, all mirrors and their topics are deleted from both clusters."""
    new = start({})
    yield new
    for cluster in (old, new):
        with Admin(cluster.bootstrap_servers) as admin:
            for name in mirror_names(admin):
                with suppress(AdminError):
                    control.pause(admin, name)
                for topic in read_status(admin, name).topics:
                    admin.topics.delete(topic)
                control.delete(admin, name)


@on_virtual_time
def test_a_mirror_can_be_previewed_created_paused_promoted_and_deleted(old, new):
    for topic in ("shop-orders", "_shop-own", "other"):
        old.create_topic(topic, partitions=2)
    write(old, "shop-orders", "a", "b")
    preview = data(new, "mirror", "create", "shop", "--source", old.bootstrap_servers, "--topics", ".?shop-.*", "--dry-run")
    unchanged = {"losses": [], "truncated_to": [], "saves_tail": False}
    assert preview["topics"] == [{"topic": "shop-orders", "partitions": 2, "offsets": 2, "action": "create", **unchanged}]
    assert data(new, "mirror", "describe") == []

    create(new, "shop", old, "--topics", ".?shop-.*", "--groups", "bill.*")
    assert "exists already" in create(new, "shop", old, "--topic", "other", status=1).output
    assert "belongs to mirror 'shop' of this cluster" in create(new, "second", old, "--topic", "shop-orders", status=1).output
    assert "belongs to mirror 'shop' of the source" in create(old, "loop", new, "--topic", "shop-orders", status=1).output
    assert write(new, "shop-orders", "refused") == ["POLICY_VIOLATION"]
    assert "still has topics: shop-orders" in run(new, "mirror", "delete", "shop", status=1).output

    run(new, "mirror", "pause", "shop")
    assert "warning: mirror shop: it is paused" in run(new, "cluster", "health").output
    assert "- the mirror is paused" in run(new, "mirror", "promote", "shop", status=1).output
    write(old, "shop-orders", "c")
    old.create_topic("shop-late")
    place = TopicPartition("shop-orders", 0)
    with Admin(old.bootstrap_servers) as admin:
        admin.groups.commit("billing", {place: 3})
    run(new, "mirror", "resume", "shop")
    ending = data(new, "mirror", "promote", "shop")
    assert [(one["topic"], one["high_watermark"]) for one in ending["partitions"]] == [
        ("shop-late", 0),
        ("shop-orders", 3),
        ("shop-orders", 0),
    ]
    with Admin(new.bootstrap_servers) as admin:
        assert admin.groups.commits(["billing"])["billing"][place].offset == 3
    assert write(new, "shop-orders", "d") == []
    assert [value for _, value in values(new, "shop-orders")] == ["a", "b", "c", "d"]
    assert "has ended" in run(new, "mirror", "resume", "shop", status=1).output
    assert data(new, "mirror", "delete", "shop") == {"name": "shop", "result": "deleted"}
    assert data(new, "mirror", "describe") == []


@pytest.mark.slow
@on_virtual_time
def test_failover_and_failback_report_lost_records_before_truncating(old, new):
    for topic in ("split", "whole"):
        write(old, old.create_topic(topic), "a", "b")
    create(new, "standby", old, "--topics", "split|whole")
    wait_for(new, "standby", high_watermark=2)
    run(new, "mirror", "pause", "standby")
    wait_for(new, "standby", state="paused")
    write(old, "split", *(f"lost {number}" for number in range(100)))
    assert "the source works" in run(new, "mirror", "failover", "standby", "--dry-run", status=1).output
    assert "split-0: " in run(new, "mirror", "failover", "standby", "--dry-run", "--rehearsal").output
    assert data(new, "mirror", "describe", "standby")["state"] == "paused"
    assert "offset 2" in data(new, "mirror", "failover", "standby", "--rehearsal")["may_be_missing"][0]
    for topic in ("split", "whole"):
        assert write(new, topic, "c", "d") == []

    refused = create(old, "back", new, "--topics", "split|whole", status=1).output
    assert "split-0: offsets 2 to 101 (diverged)" in refused and "--truncate" in refused and "whole-0" not in refused
    create(old, "back", new, "--topics", "split|whole", "--truncate", text="n\n", status=1)
    assert len(values(old, "split")) == 102
    with Admin(old.bootstrap_servers) as admin:
        kept = admin.topics.describe("whole").id
        create(old, "back", new, "--topics", "split|whole", "--truncate", "--yes")
        run(old, "mirror", "promote", "back")
        assert admin.topics.describe("whole").id == kept
    for topic in ("split", "whole"):
        assert values(old, topic) == values(new, topic)
        assert [value for _, value in values(old, topic)] == ["a", "b", "c", "d"]


@pytest.mark.extended
def test_a_compacted_copy_that_may_have_missed_tombstones_is_replaced(old, new):
    producer = producer_of(old)
    for topic, timestamp_ms in (("keyed-recent", 0), ("keyed-stale", 1000)):  # 0 means now
        producer.produce(old.create_topic(topic, configs={"cleanup.policy": "compact"}), "value", "key", timestamp=timestamp_ms)
    assert producer.flush(TIMEOUT_S) == 0
    create(new, "keyed", old, "--topics", "keyed-.*")
    wait_for(new, "keyed", high_watermark=1)
    run(new, "mirror", "failover", "keyed", "--rehearsal")
    plan = data(old, "mirror", "create", "back", "--source", new.bootstrap_servers, "--topics", "keyed-.*", "--dry-run")
    assert [one["action"] for one in plan["topics"]] == ["continue", "replace"]


@on_virtual_time
def test_an_unrelated_topic_of_the_same_name_is_not_taken_over(old, new):
    write(old, old.create_topic("twin"), "x", "y", "z")
    write(new, new.create_topic("twin"), "mine")
    with Admin(old.bootstrap_servers) as admin:
        admin.topics.delete_records({TopicPartition("twin", 0): 1})
    assert "twin-0: offsets 0 to 0 (diverged)" in create(new, "twins", old, "--topic", "twin", status=1).output
    assert values(new, "twin") == [(0, "mine")]


@pytest.mark.extended
def test_a_promotion_aborts_an_open_transaction_only_on_request_and_says_so(old, new):
    write(old, old.create_topic("open"), "a")
    producer = producer_of(old, **{"transactional.id": "open"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("open", "never")
    assert producer.flush(TIMEOUT_S) == 0
    create(new, "open", old, "--topic", "open")
    assert (
        "transactions are open at the source in open-0" in run(new, "mirror", "promote", "open", "--stalled", 1, status=1).output
    )
    assert "open transactions are aborted:\n- open-0: 1" in run(new, "mirror", "promote", "open", "--ignore-clients").output
    write(new, "open", "b")
    assert [value for _, value in values(new, "open")] == ["a", "b"]


@pytest.mark.slow
@on_virtual_time
def test_a_stopped_partition_makes_the_cluster_unhealthy_until_it_is_copied_again(old, new):
    write(old, old.create_topic("again"), "a", "b")
    create(new, "again", old, "--topic", "again")
    wait_for(new, "again", high_watermark=2)
    assert data(new, "cluster", "health")["mirrors"]["again"]["records"] == 0
    old.delete_topic("again")
    write(old, old.create_topic("again"), "x", "y", "z")
    wait_for(new, "again", state="stopped")
    for words, status in ((("cluster", "health"), 1), (("mirror", "promote", "again"), 1), (("mirror", "describe"), 0)):
        assert "again-0 has stopped: " in run(new, *words, status=status).output
    assert "--retry-stopped" in run(new, "mirror", "resume", "again", status=1).output
    run(new, "mirror", "resume", "again", "--retry-stopped")
    wait_for(new, "again", state="stopped")
    assert values(new, "again") == [(0, "a"), (1, "b")]
    run(new, "topics", "delete", "again", "--yes")
    wait_for(new, "again", high_watermark=3)
    assert values(new, "again") == values(old, "again")
    wait_until(lambda: run(new, "cluster", "health", status=None).exit_code == 0, "health", timeout_s=TIMEOUT_S)


@pytest.mark.extended
@on_virtual_time
def test_a_promotion_gives_up_while_the_mirror_is_behind(old, new):
    write(old, old.create_topic("slow"), "a")
    create(new, "slow", old, "--topic", "slow")
    old.kill(1)
    try:
        assert "was not promoted" in run(new, "mirror", "promote", "slow", "--stalled", 0.5, status=1).output
        wait_until(
            lambda: "running, with errors" in run(new, "mirror", "describe", "slow").output, "the error", timeout_s=TIMEOUT_S
        )
    finally:
        old.start(1)
    assert data(new, "mirror", "describe", "slow")["state"] == "running"


@pytest.mark.sampled(every=4)
@on_virtual_time
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "needs topics"),
        (("--topic", "absent"), "the source lacks a topic"),
        (("--topics", "("), "regular expression"),
        (("--topics", "a", "--groups", "("), "regular expression"),
    ],
)
def test_a_wrong_selection_creates_nothing(old, new, words, message):
    assert message in create(new, "wrong", old, *words, status=1).output
    assert data(new, "mirror", "describe") == []


@pytest.mark.extended
@on_virtual_time
def test_a_topic_that_the_source_has_deleted_is_removed_so_that_the_rest_can_be_promoted(old, new):
    for topic in ("gone", "added"):
        write(old, old.create_topic(topic), "a")
    create(new, "less", old, "--topic", "gone", "--groups", ".*")
    old.delete_topic("gone")
    wait_until(
        lambda: "`quorumlog mirror alter NAME`" in run(new, "mirror", "promote", "less", "--dry-run").output,
        "a hint",
        timeout_s=TIMEOUT_S,
    )
    run(new, "topics", "delete", "gone", "--yes")
    assert "it names gone" in run(new, "mirror", "alter", "less", "--remove-topic", "typo", status=1).output
    run(new, "mirror", "alter", "less", status=2)
    run(new, "mirror", "alter", "less", "--remove-topic", "gone", "--add-topic", "added", "--groups", "", "--no-acls")
    assert [one["topic"] for one in data(new, "mirror", "promote", "less")["partitions"]] == ["added"]


@on_virtual_time
def test_a_throttle_is_set_and_removed(old, new):
    create(new, "limited", old, "--topics", "none-yet", "--throttle", "2MB")
    with Admin(new.bootstrap_servers) as admin:
        for words, value in ((("--throttle", "1000"), "1000"), (("--no-throttle",), "0")):
            run(new, "mirror", "alter", "limited", *words)
            assert admin.configs.describe(resource_of("limited"))["throttle.bytes.per.second"].value == value


@pytest.mark.extended
def test_schemas_keep_their_ids(old, new):
    for kind in ("long", "string"):
        body, headers = json.dumps({"schema": f'"{kind}"'}).encode(), {"Content-Type": "application/json"}
        urlopen(Request(f"{old.schema_registry_url}/subjects/{kind}/versions", body, headers), timeout=TIMEOUT_S).close()
    create(new, "schemas", old, "--schemas")
    run(new, "mirror", "promote", "schemas")
    with urlopen(f"{new.schema_registry_url}/schemas/ids/2", timeout=TIMEOUT_S) as response:
        assert json.load(response)["schema"] == '"string"'


@on_virtual_time
def test_a_cluster_is_not_its_own_source(new):
    new.create_topic("own")
    assert "the source is this cluster" in create(new, "own", new, "--topic", "own", "--truncate", "--yes", status=1).output
    assert "own" in new.topics()


@pytest.mark.sampled(every=6)
@on_virtual_time
@pytest.mark.parametrize("command", ["describe", "pause", "resume", "promote", "failover", "delete"])
def test_an_unknown_mirror_is_named(new, command):
    assert "mirror 'absent'" in run(new, "mirror", command, "absent", status=1).output
