"""End-to-end tests of push subscriptions, from the CLI to the webhook receiver, on an in-memory cluster."""

import contextlib
import threading

import pytest
from click.testing import CliRunner
from cloudevents.core.bindings import http, kafka
from cloudevents.core.v1.event import CloudEvent
from confluent_kafka import Producer
from standardwebhooks import Webhook, WebhookVerificationError

from quorumlog.admin import Admin, Unavailable
from quorumlog.cli.main import quorumlog
from quorumlog.node.handlers.shared import subscriptions
from quorumlog.testing import Cluster
from quorumlog.web.gateway.push import AllowList, Pusher, delivery, pusher
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve, response
from tests.gateway.push.trial import SubscriptionHarness
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with (
        Cluster(nodes=1, settings={"group_share_min_record_lock_duration_ms": "1000"}) as running,
        Pusher(running.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1) as gateway,
    ):
        yield running
        gateway.check()


@pytest.fixture
def trial(cluster):
    with contextlib.ExitStack() as stack:
        yield SubscriptionHarness(cluster, stack)


def test_records_arrive_signed_and_events_as_cloudevents(trial):
    trial.write("before the subscription")
    hook = trial.subscribe()
    event = CloudEvent(
        {"type": "paid", "source": "/shop", "subject": 'Zoë "5 %"', "datacontenttype": "application/json"}, {"a": 1}
    )
    for message in (kafka.to_binary_event(event), kafka.to_structured_event(event)):
        trial.write(message.value, headers=dict(message.headers), partition=0)
    for request in hook.wait_for(2):
        Webhook(trial.secret).verify(request.body, dict(request.headers))
        arrived = http.from_http_event(http.HTTPMessage(dict(request.headers), request.body))
        assert (arrived.get_attributes(), arrived.get_data(), request.path) == (event.get_attributes(), {"a": 1}, "/in?a=1")
    trial.wait_for(backlog=0, gateways=1, last_failure=None)
    assert len(hook.requests) == 2
    assert trial.secret not in trial.run("describe") + str(trial.run("list", "--output", "json"))


def test_a_failing_record_holds_back_only_its_key_and_becomes_a_dead_letter(trial):
    hook = trial.subscribe("--ordered", "--attempts", "3", respond=lambda request: 500 if request.body == b"bad" else 200)
    trial.write("first", "bad", "last", key="k")
    trial.wait_for(backlog=0, failed=1)
    assert hook.bodies() == ["first", "bad", "bad", "bad", "last"]
    assert [one.headers["quorumlog-attempt"] for one in hook.requests] == ["1", "1", "2", "3", "1"]
    assert len({one.headers["webhook-id"] for one in hook.requests}) == 3
    assert "status 500" in trial.failure()
    assert [one.value for one in trial.cluster.records(f"dlq.{trial.name}")] == [b"bad"]


@pytest.mark.extended
def test_a_request_that_hangs_stops_no_other_record(trial):
    hook = trial.subscribe(respond=lambda request: hook.hang(request) if request.body == b"slow" else 200)
    trial.write("slow", partition=0)
    hook.wait_for(1)
    trial.write(*map(str, range(100)), partition=0)
    trial.wait_for(backlog=1, in_flight=1)
    assert len(hook.requests) == 101


@pytest.mark.extended
@pytest.mark.slow
def test_more_hanging_records_than_the_first_limit_stop_no_other(trial):
    hook = trial.subscribe("--request-timeout", "10m", respond=lambda one: hook.hang(one) if one.body == b"slow" else 200)
    trial.write(*["slow"] * 6, "good", partition=0)
    assert trial.wait_for(backlog=6, in_flight=6)["last_failure"] is None


@pytest.mark.extended
def test_the_filter_leaves_records_out_and_finishes_them(trial):
    hook = trial.subscribe("--filter", "type=order.*", "--filter", "type=a b&c")
    for kind in ("order.paid", "user.new", "a b&c"):
        trial.write(kind, headers={"type": kind})
    trial.write("none")
    trial.wait_for(backlog=0)
    assert sorted(hook.bodies()) == ["a b&c", "order.paid"]


@pytest.mark.extended
def test_410_disables_until_it_is_resumed(trial):
    hook = trial.subscribe(respond=lambda _: 410)
    trial.write("kept")
    assert "410" in trial.wait_for(state="disabled", backlog=1, gateways=0)["last_failure"]["reason"]
    hook.respond = lambda _: 200
    trial.run("resume")
    trial.wait_for(state="running", backlog=0, last_failure=None)
    assert hook.bodies() == ["kept", "kept"]


@pytest.mark.extended
def test_after_a_rotation_both_secrets_sign_for_the_overlap(trial):
    hook = trial.subscribe()

    def is_signed_by(secret):
        count = len(hook.requests)
        trial.write("{}")
        request = hook.wait_for(count + 1)[-1]
        with contextlib.suppress(WebhookVerificationError):
            return Webhook(secret).verify(request.body, dict(request.headers)) == {}
        return False

    second = trial.run("rotate", "--output", "json")["secret"]
    wait_until(lambda: is_signed_by(second))
    assert is_signed_by(trial.secret)
    third = trial.run("rotate", "--overlap", "0s", "--output", "json")["secret"]
    wait_until(lambda: is_signed_by(third))
    assert not is_signed_by(second)
    fourth = trial.run("rotate", "--output", "json")["secret"]
    wait_until(lambda: is_signed_by(fourth))
    assert [is_signed_by(one) for one in (trial.secret, second, third)] == [False, False, True]


def test_the_authorization_header_reaches_only_its_receiver(trial, tmp_path):
    (file := tmp_path / "header").write_text("Bearer hunter2\r\n", encoding="utf-8-sig")
    hook = trial.subscribe("--authorization-file", str(file))
    trial.write("one", headers={"authorization": "of the record"})
    assert hook.wait_for(1)[0].headers.get_all("authorization") == ["Bearer hunter2"]
    assert "hunter2" not in trial.run("describe") + str(trial.status())
    assert "another server" in trial.run("alter", "--url", hook.url.replace("hook", "other"), status=1)
    for text, reason in [("a\nb: hunter2", "one line"), ("hunter2é", "ASCII"), ("Authorization: hunter2", "without its name")]:
        file.write_text(text, encoding="utf-8")
        assert reason in (refusal := trial.run("alter", "--authorization-file", str(file), status=1))
        assert "hunter2" not in refusal
    trial.run("alter", "--no-authorization")
    wait_until(lambda: trial.write("more") or "authorization" not in hook.requests[-1].headers)


@pytest.mark.extended
def test_a_creation_that_is_refused_leaves_no_subscription(trial):
    def refusal(*words):
        return trial.run("create", "--topic", trial.name, *words, status=1)

    with Hook() as hook:
        assert "an http or https URL" in refusal("--url", hook.url.replace("http", "ftp"))
        assert "no user, password or fragment" in refusal("--url", hook.url.replace("//", "//a:b@"))
        assert "allow 2 to 10" in refusal("--url", hook.url, "--attempts", "11")
        assert "dlq.missing" in refusal("--url", hook.url, "--dead-letters", "dlq.missing")
        assert "there is no subscription" in trial.run("describe", status=1)
    assert "exists already" in refusal("--url", trial.subscribe().url)


@pytest.mark.slow
def test_retry_after_is_obeyed(trial):
    hook = trial.subscribe(respond=lambda _: response(429, "Retry-After: 2") if len(hook.requests) == 1 else 200)
    trial.write("one")
    first, second = hook.wait_for(2)
    assert second.at - first.at >= 2


@pytest.mark.slow
def test_an_outage_uses_no_attempts(trial):
    hook = trial.subscribe("--attempts", "2", listens=False)
    trial.write("one")
    assert "connection refused" in trial.failure()
    assert "no gateway" in trial.run("describe")
    hook.listen()
    assert hook.wait_for(1)[0].headers["quorumlog-attempt"] == "1"


@pytest.mark.extended
@pytest.mark.slow
def test_a_gateway_that_is_cut_off_returns_its_records(trial, monkeypatch):
    monkeypatch.setattr(delivery, "UNREACHABLE_S", 0.5)
    hook = trial.subscribe(respond=lambda _: [response(200, "connection: close")])
    trial.write("one")
    trial.wait_for(backlog=0)
    with Hook(listens=False, port=hook.port) as later:
        hook.__exit__()
        trial.write("two")
        trial.wait_for(gateways=0, in_flight=0, backlog=1)
        later.listen()
        assert later.wait_for(1)[0].headers["quorumlog-attempt"] == "2"
        trial.run("delete")


@pytest.mark.extended
@pytest.mark.slow
def test_an_idle_gateway_notices_an_outage_and_takes_no_records(trial, monkeypatch):
    monkeypatch.setattr(delivery, "PROBE_S", 0.1)
    monkeypatch.setattr(delivery, "UNREACHABLE_S", 0.5)
    hook = trial.subscribe("--attempts", "2")
    with Pusher(trial.cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1):
        trial.wait_for(gateways=2)
        with Hook(listens=False, port=hook.port) as later:
            hook.__exit__()
            trial.wait_for(gateways=0)
            trial.write("one")
            later.listen()
            assert later.wait_for(1)[0].headers["quorumlog-attempt"] == "1"
            trial.run("delete")


@pytest.mark.extended
@pytest.mark.slow
def test_a_gateway_that_may_not_call_the_url_leaves_the_last_failure_to_the_others(trial):
    hook, lookups = trial.subscribe(), []
    trial.wait_for(gateways=1)
    elsewhere = AllowList([f"127.0.0.2:{hook.port}"])
    with Pusher(trial.cluster.bootstrap_servers, elsewhere, resolve=lambda host: lookups.append(host) or resolve(host)):
        wait_until(lambda: len(lookups) >= 2)
    assert trial.status()["last_failure"] is None


@pytest.mark.extended
@pytest.mark.slow
def test_410_is_kept_until_the_cluster_has_stored_it(trial, monkeypatch):
    store, errors = pusher.report_failure, [Unavailable("no controller")] * 2

    def report_failure(*words, **named):
        if errors:
            raise errors.pop()
        store(*words, **named)

    monkeypatch.setattr(pusher, "report_failure", report_failure)
    hook = trial.subscribe(respond=lambda _: 410)
    trial.write("once")
    trial.wait_for(state="disabled")
    assert hook.bodies() == ["once"]


@pytest.mark.slow
def test_locks_are_renewed_while_a_request_is_open(trial):
    trial.cluster.configure_group(trial.name, {"share.record.lock.duration.ms": "3000"})
    hook = trial.subscribe("--concurrency", "1", respond=lambda _: threading.Event().wait(4) or 200)
    trial.write("one", "two", partition=0)
    trial.wait_for(backlog=0)
    assert [one.headers["quorumlog-attempt"] for one in hook.requests] == ["1", "1"]


@pytest.mark.extended
@pytest.mark.slow
def test_pause_and_another_url_keep_the_position(trial):
    hook = trial.subscribe()
    trial.write("one")
    trial.wait_for(backlog=0)
    trial.run("pause")
    trial.wait_for(gateways=0)
    trial.write("two")
    with Hook() as other:
        trial.run("alter", "--url", other.url)
        trial.run("resume")
        trial.wait_for(backlog=0)
        trial.run("delete")
    assert (hook.bodies(), other.bodies()) == (["one"], ["two"])
    with Admin(trial.cluster.bootstrap_servers) as admin:
        assert admin.groups.find(trial.name) is None


@pytest.mark.extended
@pytest.mark.slow
def test_a_later_topic_of_the_same_name_is_pushed_only_after_resume(trial):
    hook = trial.subscribe()
    trial.wait_for(gateways=1)
    trial.cluster.delete_topic(trial.name)
    trial.cluster.create_topic(trial.name, partitions=2)
    trial.write("of another owner")
    wait_until(lambda: "created again" in trial.failure())
    assert not hook.requests
    trial.run("resume")
    assert hook.wait_for(1)[0].body == b"of another owner"


@pytest.mark.extended
@pytest.mark.slow
def test_after_a_growth_in_order_a_new_partition_waits_for_its_parent(trial):
    release = threading.Event()
    hook = trial.subscribe("--ordered", respond=lambda request: (request.body != b"old" or release.wait(60)) and 200)
    trial.write("old", partition=0)
    hook.wait_for(1)
    words = ["topics", "grow", trial.name, "4", "--keep-order", "--wait-for-producers", "0s"]
    result = CliRunner().invoke(quorumlog, [*words, "-b", trial.cluster.bootstrap_servers])
    assert result.exit_code == 0, result.output
    trial.producer = Producer({"bootstrap.servers": trial.cluster.bootstrap_servers})
    trial.write("child", partition=2)
    trial.write("other child", partition=3)
    wait_until(lambda: "other child" in hook.bodies())
    assert "child" not in hook.bodies()
    release.set()
    wait_until(lambda: "child" in hook.bodies())


@pytest.mark.extended
@pytest.mark.slow
def test_transactions_compression_tombstones_and_huge_headers(trial):
    hook = trial.subscribe()
    producer = Producer(
        {"bootstrap.servers": trial.cluster.bootstrap_servers, "transactional.id": "t", "compression.type": "zstd"}
    )
    producer.init_transactions()
    for value, end in (("aborted", producer.abort_transaction), ("committed" * 100_000, producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(trial.name, value, partition=0)
        producer.flush(30)
        end()
    trial.write(None, key="gone", partition=0)
    trial.write("huge", headers={"h": "x" * 70_000}, partition=0)
    trial.wait_for(backlog=0, failed=1)
    assert sorted(hook.bodies()) == ["", "committed" * 100_000]
    assert "allowed are 65536" in trial.failure()


@pytest.mark.extended
@pytest.mark.slow
def test_a_gateway_switches_nodes_if_one_has_stale_metadata(monkeypatch):
    asked = []

    def check_fresh(services):
        asked.append(services.config.node_id)
        if asked[-1] == asked[0]:
            raise ClusterError(ErrorCode.not_leader_or_follower, "it has lost touch with the controller")

    monkeypatch.setattr(subscriptions, "check_fresh", check_fresh)
    monkeypatch.setattr(pusher, "REQUEST_S", 0.2)
    with Cluster(nodes=3) as cluster, contextlib.ExitStack() as stack:
        trial = SubscriptionHarness(cluster, stack)
        hook = trial.subscribe()
        trial.write("one")
        with Pusher(cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1):
            hook.wait_for(1)
    assert len(set(asked)) > 1


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_open_requests_and_prefetched_records_move_to_the_next_leader(restarts):
    release = threading.Event()
    with (
        Cluster(nodes=3) as cluster,
        Admin(cluster.bootstrap_servers) as admin,
        Pusher(cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1),
        contextlib.ExitStack() as stack,
    ):
        trial = SubscriptionHarness(cluster, stack)
        hook = trial.subscribe("--concurrency", "2", "--request-timeout", "2m", respond=lambda _: release.wait(60) and 204)
        trial.write(*"abc", partition=0)
        hook.wait_for(2)
        former = cluster.leader(trial.name, 0)
        (cluster.stop if restarts else admin.nodes.drain)(former)
        wait_until(lambda: cluster.leader(trial.name, 0) != former)
        wait_until(lambda: admin.shares.deliveries(trial.name)[0].in_flight)
        release.set()
        trial.wait_for(backlog=0, last_failure=None)
        assert sorted(hook.bodies()) == list("abc")
        assert {one.headers["quorumlog-attempt"] for one in hook.requests} == {"1"}
