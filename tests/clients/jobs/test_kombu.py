"""Tests of the quorumlog transport for kombu, used directly and by a Celery application that sends tasks."""

import re
import threading

import pytest
from celery import Celery
from kombu import Connection, Exchange, Queue, exceptions
from kombu.common import Broadcast

from quorumlog.admin import InvalidInput
from quorumlog.admin.records.letters import read_letters
from quorumlog.clients import jobs
from quorumlog.clients.celery.routing import Binding
from quorumlog.clients.celery.url import parse_url
from tests.support.waiting import wait_until

from .receiving import WAIT_S, receive


@pytest.fixture
def url(cluster, name):
    return f"quorumlog://{cluster.bootstrap_servers}/{name}"


def test_a_url_has_hosts_a_login_a_prefix_and_properties():
    url = "quorumlog://shop:p%40ss@a,b:1/shop?security.protocol=SASL_SSL&ssl.key.password=secret"
    address = parse_url(url.partition("&")[0])
    security = address.servers.security
    assert (address.servers.addresses, security.password, security.uses_tls) == ("a:9092,b:1", "p@ss", True)
    assert address.topic_of("mail") == "shop.mail"
    assert len({address.topic_of(queue) for queue in ("a:b", "a b", "a-b")}) == 3
    assert Connection(url).as_uri() == "quorumlog://shop:**@a,b:1/shop"
    assert Connection("quorumlog://a:1?sasl.username=me@corp&sasl.password=secret").as_uri() == "quorumlog://a:1"
    assert [name for name, value in Connection(url).info().items() if re.search("p%40ss|p@ss|secret", str(value))] == ["password"]
    assert Connection(url).clone().clone().as_uri(include_password=True) == url


def test_transport_options_are_client_properties_also_in_a_clone():
    options = {"security.protocol": "SASL_SSL", "sasl.username": "shop", "sasl.password": "a&b", "socket_timeout": 3}
    connection = Connection("quorumlog://a?security.protocol=SSL", transport_options=options).clone()
    security = connection.transport.address.servers.security
    assert (security.user, security.password, security.uses_tls) == ("shop", "a&b", True)
    assert connection.info()["transport_options"] == {"socket_timeout": 3}
    unchecked = Connection("quorumlog://a?security.protocol=SSL", transport_options={"ssl.endpoint.identification.algorithm": ""})
    assert not unchecked.transport.address.servers.security.verifies_host
    assert Connection("quorumlog://shop:@a", password="p@ss").transport.address.servers.security.password == "p@ss"


@pytest.mark.parametrize("name", ["sasl.jaas.config", "basic.auth.user.info"])
def test_a_secret_that_celery_would_show_is_refused_as_a_transport_option(name):
    with pytest.raises(InvalidInput, match=f"{name}: move it to the broker URL"):
        Connection("quorumlog://a", transport_options={name: "secret"}).info()


@pytest.mark.parametrize(("pattern", "matched"), [("a.#", "a a.b a.b.c"), ("a.*", "a.b"), ("#.c", "a.b.c"), ("a", "a")])
def test_topic_exchange_patterns_match_the_expected_routing_keys(pattern, matched):
    assert list(filter(Binding("x", "topic", pattern, "q").matches, ["a", "a.b", "a.b.c", "ab"])) == matched.split()


@pytest.mark.extended
def test_a_task_follows_a_binding_that_only_another_process_has_declared(url):
    media = Exchange("media", "topic")
    videos = Queue("videos", media, "video.#")
    with Celery(broker=url, set_as_current=False) as app, Connection(url.replace("127.0.0.1", "localhost")) as worker:
        with pytest.raises(exceptions.ChannelError, match="no queue is bound"):
            app.send_task("encode", exchange="media", routing_key="video.mp4")
        videos(worker).declare()
        app.send_task("encode", ["é"], exchange="media", routing_key="video.mp4", compression="gzip")
        assert receive(worker, videos)[0].decode()[0] == ["é"]


@pytest.mark.extended
def test_a_countdown_waits_in_the_log_and_is_purged(url, admin, name):
    with Celery(broker=url, set_as_current=False) as app:
        app.send_task("remind", countdown=3600)
        app.send_task("now")
        assert (admin.queues.pending(f"{name}.celery"), len(list(admin.delays.records(f"{name}.celery")))) == (2, 1)
        assert (app.control.purge(), admin.queues.pending(f"{name}.celery")) == (2, 0)


def test_messages_are_acknowledged_rejected_or_returned(url, cluster, admin, name):
    with Connection(url) as connection, jobs.Sender(cluster.bootstrap_servers) as stranger:
        Queue("q")(connection).declare()
        stranger.send(f"{name}.q", b"foreign")
        for body in ("done", "bad", "prefetched"):
            connection.Producer().publish([body], routing_key="q")
        done, bad, _ = receive(connection, Queue("q"), 3)
        done.ack()
        bad.reject()
    with Connection(url) as connection:
        [again] = receive(connection, Queue("q"))
        assert (again.payload, again.delivery_info["redelivered"]) == (["prefetched"], True)
    wait_until(
        lambda: [letter.message.value() for letter in read_letters(admin, f"dlq.{name}.q")] == [b"foreign", b'["bad"]'],
        timeout_s=WAIT_S,
    )


def test_each_listener_gets_a_broadcast_and_applies_accept_content(url):
    news = Exchange("news", "fanout")
    listeners = [Queue(queue, news, auto_delete=True) for queue in "ab"]
    with Connection(url) as connection:
        for listener in listeners:
            listener(connection).declare()
        connection.Producer(exchange=news).publish({1}, serializer="pickle")
        assert receive(connection, listeners[0], accept=["pickle"])[0].payload == {1}
        with pytest.raises(exceptions.ContentDisallowed):
            receive(connection, listeners[1], accept=["json"])[0].decode()


def test_broadcast_tasks_and_events_reach_another_process(url):
    flushes, events = Broadcast("flushes"), Queue("monitor", Exchange("celeryev", "topic"), "worker.#", auto_delete=True)
    with Celery(broker=url, set_as_current=False) as app, Connection(url.replace("127.0.0.1", "localhost")) as worker:
        flushes(worker).declare()
        events(worker).declare()
        app.send_task("flush", queue=Broadcast("flushes"))
        assert receive(worker, flushes)[0].headers["task"] == "flush"
        with app.events.default_dispatcher() as dispatcher:
            dispatcher.send("worker-online")
        assert receive(worker, events)[0].payload["type"] == "worker-online"
        assert "celery events" in [thread.name for thread in threading.enumerate()]


def test_an_unknown_argument_of_publish_can_be_any_object_but_a_header_cannot(url):
    queue = Queue("mail")
    with Connection(url) as connection:
        producer = connection.Producer(routing_key="mail")
        with pytest.raises(TypeError, match="not JSON serializable"):
            producer.publish("refused", headers={"signal": object()})
        producer.publish("sent", signal=object(), correlation_id="17")
        [message] = receive(connection, queue)
    assert (message.payload, message.properties["correlation_id"]) == ("sent", "17")
    assert "signal" not in message.properties


def test_waiting_commands_outlast_their_channel_but_not_their_connection(url):
    queue = Queue("worker.celery.pidbox", Exchange("celery.pidbox", "fanout"), auto_delete=True)
    with Connection(url) as connection:
        with connection.channel() as channel, connection.Consumer([queue], channel):
            connection.Producer().publish("revoke", exchange=queue.exchange)
            wait_until(lambda: channel.queue_declare(queue.name, passive=True).message_count, timeout_s=WAIT_S)
        assert receive(connection, queue)[0].payload == "revoke"
        mailboxes = connection.default_channel.broker.mailboxes
    assert mailboxes.find(queue.name) is None
