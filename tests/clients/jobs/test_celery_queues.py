"""Tests that the names, sizes and options of Celery's queues work whatever Kafka's rules for topics are."""

from uuid import uuid4

import pytest
from celery import Celery
from confluent_kafka import Producer
from kombu import Connection, Exchange, Queue, exceptions

from quorumlog.admin.appending import RecordAppender
from quorumlog.admin.batching import Submission
from quorumlog.admin.configs import Resource
from quorumlog.admin.records.letters import read_letters
from quorumlog.clients.celery.stock import PERIOD_S, STOCK_MAX, Stock
from quorumlog.clients.celery.unsupported import warn_of
from tests.support.waiting import wait_until

from .receiving import WAIT_S, deadline, receive


@pytest.fixture
def url(cluster, name):
    return f"quorumlog://{cluster.bootstrap_servers}/{name}"


@pytest.fixture
def app(url):
    with Celery(broker=url, set_as_current=False) as application:
        yield application


@pytest.fixture
def elsewhere(url):
    """A connection that shares no state with `app`, as in another process."""
    with Connection(url.replace("127.0.0.1", "localhost")) as connection:
        yield connection


def length_of(connection, queue):
    return connection.default_channel.queue_declare(queue, passive=True).message_count


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("names", [["mail.high", "mail_high"], ["kombu.bindings", "kombu.replies"], ["é /", str(uuid4())]])
def test_each_name_is_a_queue_of_its_own(app, elsewhere, names):
    for queue in names:
        app.send_task(queue, queue=queue)
    assert [length_of(elsewhere, queue) for queue in names] == [1, 1]
    assert [receive(elsewhere, Queue(queue))[0].headers["task"] for queue in names] == names


@pytest.mark.extended
@pytest.mark.parametrize("queue", ["..", "__consumer_offsets", "_schemas"])
def test_a_name_that_kafka_reserves_is_a_queue(cluster, queue):
    with Celery(broker=f"quorumlog://{cluster.bootstrap_servers}", set_as_current=False) as app, app.connection() as connection:
        app.send_task("mail", queue=queue)
        assert length_of(connection, queue) == 1


def test_a_task_waits_in_a_queue_with_auto_delete_on_a_topic_exchange(app, elsewhere, name):
    app.send_task("import", queue=Queue(name, Exchange("tasks", "topic"), "feeds", auto_delete=True))
    assert length_of(elsewhere, name) == 1


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("values", [[], [b"event"]])
def test_a_topic_for_another_purpose_is_never_used_also_after_its_deletion(app, elsewhere, cluster, admin, name, values):
    topic = cluster.create_topic(f"{name}.orders", configs={"quorumlog.delay.enable": "true"})
    for value in values:
        RecordAppender(admin).append(topic, value)
    settings = admin.configs.of_topic(topic)
    app.send_task("confirm", queue="orders")
    assert ([record.value for record in cluster.records(topic)], admin.configs.of_topic(topic)) == (values, settings)
    admin.topics.delete(topic)
    assert receive(elsewhere, Queue("orders"))[0].headers["task"] == "confirm"


@pytest.mark.extended
@pytest.mark.parametrize("has_delays", [False, True])
def test_a_queue_with_other_jobs_is_not_used_but_an_empty_one_is(app, elsewhere, cluster, admin, name, has_delays):
    for queue in ("images", "empty"):
        admin.queues.create(f"{name}.{queue}", has_delays=has_delays)
    RecordAppender(admin).append(f"{name}.images", b"job")
    assert elsewhere.default_channel.broker.topics.find_queue("images") is None
    for queue in ("images", "empty"):
        app.send_task("resize", queue=queue)
    assert [record.value for record in cluster.records(f"{name}.images")] == [b"job"]
    assert (admin.delays.are_enabled(f"{name}.images"), admin.queues.pending(f"{name}.empty")) == (has_delays, 1)


@pytest.mark.extended
def test_a_queue_with_other_jobs_in_a_later_partition_is_not_used(app, cluster, admin, name):
    admin.queues.create(f"{name}.images", partitions=3)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce(f"{name}.images", b"job", partition=2)
    assert producer.flush(WAIT_S) == 0
    app.send_task("resize", queue="images")
    assert [record.value for record in cluster.records(f"{name}.images")] == [b"job"]


@pytest.mark.extended
def test_a_queue_keeps_its_topic_if_other_records_precede_its_tasks(app, elsewhere, admin, name):
    topic = f"{name}.celery"
    with app.connection() as connection:
        Queue("celery")(connection).declare()
    for _ in range(3):
        RecordAppender(admin).append(topic, b"stray")
    app.send_task("mail")
    assert elsewhere.default_channel.broker.topics.complete_queue("celery") == topic


@pytest.mark.extended
def test_a_queue_with_a_worker_keeps_its_topic_if_its_only_record_is_no_task(app, url, elsewhere, admin, name):
    topic = f"{name}.celery"
    with Connection(url) as connection, connection.Consumer(Queue("celery")):
        wait_until(lambda: (group := admin.groups.find(topic)) and group.members, timeout_s=WAIT_S)
        RecordAppender(admin).append(topic, b"stray")
        assert elsewhere.default_channel.broker.topics.complete_queue("celery") == topic


@pytest.mark.extended
def test_a_topic_with_tasks_stays_the_queues_topic_without_its_group(app, elsewhere, admin, name):
    app.send_task("waiting")
    group = Resource.group(f"{name}.celery")
    admin.groups.delete(group.name)
    admin.configs.alter(group, dict.fromkeys(admin.configs.describe(group)))
    assert receive(elsewhere, Queue("celery"))[0].headers["task"] == "waiting"


@pytest.mark.extended
def test_a_declaration_reports_the_waiting_tasks(app, elsewhere):
    for countdown in (None, None, None, 3600):
        app.send_task("mail", countdown=countdown)
    assert elsewhere.default_channel.queue_declare("celery") == ("celery", 4, 0)
    with elsewhere.channel() as channel:
        receive(elsewhere, Queue("celery"), channel=channel, prefetch_count=1)[0].ack()
    assert Queue("celery")(elsewhere).queue_declare().message_count == 3


@pytest.mark.extended
def test_a_large_task_is_delivered_and_fits_into_the_dead_letter_topic(app, elsewhere, admin, name):
    text = "x" * (5 << 20)
    app.send_task("import", [text])
    app.send_task("import", [text], countdown=3600)
    assert length_of(elsewhere, "celery") == 2
    [message] = receive(elsewhere, Queue("celery"))
    assert message.decode()[0] == [text]
    message.reject()
    wait_until(lambda: list(read_letters(admin, f"dlq.{name}.celery")), timeout_s=WAIT_S)


def test_an_operators_size_limit_stays(app, admin, name):
    app.send_task("small")
    admin.configs.alter(Resource.topic(f"{name}.celery"), {"max.message.bytes": 10_000})
    with pytest.raises(exceptions.ChannelError, match=r"too large for topic .* raise max\.message\.bytes"):
        app.send_task("import", ["x" * 20_000])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "feature"),
    [
        ({"priority": 5}, "priorities"),
        ({"queue": Queue("urgent", max_priority=10)}, "priorities"),
        ({"queue": Queue("short", message_ttl=1)}, "the queue argument x-message-ttl"),
    ],
)
def test_a_missing_feature_is_named_once(app, caplog, options, feature):
    warn_of.cache_clear()
    app.send_task("plain")
    for _ in range(2):
        app.send_task("mail", **options)
    [warning] = [record.message for record in caplog.records if "ignores" in record.message]
    assert feature in warning


@pytest.mark.extended
@pytest.mark.parametrize(("stated", "locked"), [(None, 2_500), (100, 100)])
def test_a_queue_has_more_locks_than_a_share_group_unless_it_states_a_limit(url, admin, name, stated, locked):
    topic = f"{name}.calls"
    admin.queues.create(topic, has_delays=True)
    admin.configs.alter(Resource.group(topic), {"share.partition.max.record.locks": stated})
    with Connection(url) as connection:
        channel = connection.default_channel
        header = channel.prepare_message(b"").record_header()
        submissions = [Submission(topic, b"", [header]) for _ in range(2_500)]
        for submission in submissions:
            channel.broker.sender.submit(submission, deadline())
        channel.broker.sender.wait(submissions[-1])
        receive(connection, Queue("calls"), locked, prefetch_count=3_000)
        assert admin.queues.describe(topic).running == locked


@pytest.mark.parametrize(("acknowledged", "periods", "size"), [(5, 1, 0), (100, 1, 100), (100, 10, 0), (10_000, 1, STOCK_MAX)])
def test_only_very_short_tasks_have_a_stock(acknowledged, periods, size):
    stock = Stock(now=0)
    stock.acknowledged_count = acknowledged
    assert (stock.update(periods * PERIOD_S), stock.size) == (True, size)
