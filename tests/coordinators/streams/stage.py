"""A harness with one coordinator shard and fake Kafka Streams threads. Messages use the codec, but no network."""

from dataclasses import replace
from uuid import uuid4

from quorumlog.coordinators.groups.offsets import WantedGroup
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.groups.streams.responses import TOPICS_TO_CREATE
from quorumlog.coordinators.groups.streams.statuses import StatusCode
from quorumlog.coordinators.groups.streams.tasks import NO_TASKS, Tasks, tasks_body
from quorumlog.coordinators.results import GroupRequest, TransactionalWriter
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.wire.codec import decode_request, decode_response, encode_request, encode_response
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError
from tests.coordinators.consumer_stage import image_of, topic_id
from tests.sim.invariants.shards import check_streams_group

HEARTBEAT = ApiKey.STREAMS_GROUP_HEARTBEAT


def part(name, sources="", *, logs="", reads="", writes="", is_joined=False):
    """Return a subtopology. Topics are separated by spaces, and `r:3` is an internal topic with three partitions."""

    def internal(names):
        return [{"name": word.partition(":")[0], "partitions": int(word.partition(":")[2] or 0)} for word in names.split()]

    joined = {"source_topics": range(len(sources.split())), "repartition_source_topics": range(len(reads.split()))}
    return {
        "subtopology_id": name,
        "source_topics": sources.split(),
        "state_changelog_topics": internal(logs),
        "repartition_source_topics": internal(reads),
        "repartition_sink_topics": writes.split(),
        "copartition_groups": [joined] if is_joined else [],
    }


def joining(group, member, *parts):
    body = {"group_id": group, "member_id": member, "rebalance_timeout_ms": 10_000, "topology": {"subtopologies": parts}}
    return body | tasks_body(NO_TASKS)


def request(api, version, body):
    return GroupRequest(0, version, decode_request(api, version, encode_request(api, version, body), items_max=100_000))


class StreamsGroupHarness:
    """A coordinator shard that hosts the streams group `app`, with a manual clock and a replayable log.

    By default, the group reads the topic `in` and has the changelog `log`.
    """

    def __init__(self, topics=None, *parts, **settings):
        self.parts = parts or [part("0", "in", logs="log")]
        self.config = GroupConfig(group_streams_initial_rebalance_delay_ms=0)
        self.configure(**settings)
        self.image = image_of({"in": 2, "log": 2} if topics is None else topics)
        self.now = 0.0
        self.log = []
        self.to_create = {}
        self.shard = self._replayed([])

    @property
    def group(self):
        return self.shard._context.groups.get("app")

    def configure(self, **settings):
        self.config = replace(self.config, **{f"group_streams_{name}": value for name, value in settings.items()})

    def change(self, topics=None, **fields):
        self.image = replace(self.image if topics is None else image_of(topics), **fields)
        self.done(self.shard.on_image(self.image, self.now, deleted=()))

    def wait(self, seconds):
        self.now += seconds
        self.done(self.shard.tick(self.now, int(self.now * 1000)))

    def compacted(self):
        last = {record.key: index for index, record in enumerate(self.log)}
        return [self.log[index] for index in sorted(last.values()) if self.log[index].value is not None]

    def fail_over(self):
        """Reload the shard from the complete log and from the compacted log, and assert that the group is unchanged."""
        before = self.group
        for records in (self.log, self.compacted()):
            self.shard = self._replayed(records)
            assert type(self.group) is type(before)
            assert before is None or before.type_name != "streams" or self.group == before

    def _replayed(self, records):
        shard = GroupShard(self.image, config_of=lambda _: self.config, new_uuid=uuid4)
        for record in records:
            shard.replay(record.key, record.value)
        self.done(shard.on_loaded(self.image, self.now, 0))
        return shard

    def done(self, result):
        self.log += result.records if result.writer is None else ()
        return result.replies[0].body if result.replies else None

    def commit(self, member, epoch, partition, offset=1, *, transactional_version=None):
        topic = {
            "name": "in",
            "topic_id": topic_id("in"),
            "partitions": [{"partition_index": partition, "committed_offset": offset}],
        }
        body = {"group_id": "app", "member_id": member, "topics": [topic]}
        if transactional_version is None:
            result = self.shard.commit(
                request(ApiKey.OFFSET_COMMIT, 9, body | {"generation_id_or_member_epoch": epoch}), self.now, 0
            )
        else:
            sent = request(ApiKey.TXN_OFFSET_COMMIT, transactional_version, body | {"generation_id_or_member_epoch": epoch})
            result = self.shard.commit_in_transaction(sent, TransactionalWriter(1, 0, None), 0)
        return self.done(result)["topics"][0]["partitions"][0]["error_code"].name

    def offsets(self):
        body = self.done(self.shard.fetch_offsets(GroupRequest(0, 9, WantedGroup("app", None)), self.now))
        return [partition["committed_offset"] for topic in body["topics"] for partition in topic["partitions"]]


class StreamThread:
    """A fake Kafka Streams thread that, like the Java client, reports its tasks only after a change or a failure.

    Its process id is the first letter of its name.
    """

    def __init__(self, stage, name, **profile):
        self.stage = stage
        self.name = name
        self.profile = profile
        self.epoch = 0
        self.tasks = NO_TASKS
        self.reported = None
        self.response = None

    @property
    def roles(self):
        return tuple(sorted(partition for _, partition in tasks) for tasks in (self.tasks.active, self.tasks.standby))

    @property
    def statuses(self):
        return [StatusCode(status.status_code).name for status in self.response.status]

    def beat(self, *, is_lost=False, version=1, **fields):
        """Send a heartbeat, adopt the epoch and tasks in the response, and return the error's name or None."""
        stage = self.stage
        body = {"group_id": "app", "member_id": self.name, "member_epoch": self.epoch, "process_id": self.name[0]}
        body |= joining("app", self.name, *stage.parts) if self.epoch == 0 else {}
        body |= tasks_body(self.tasks) if self.tasks != self.reported else {}
        self.reported = None
        try:
            reply = stage.done(
                stage.shard.streams_heartbeat(request(HEARTBEAT, version, body | self.profile | fields), stage.now)
            )
        except ClusterError as error:
            assert stage.shard.is_settled
            return error.code.name
        check_streams_group("app", stage.group)
        stage.to_create = {topic.name: topic.partitions for topic in reply.pop(TOPICS_TO_CREATE, ())}
        if not is_lost:
            self.response = decode_response(HEARTBEAT, version, encode_response(HEARTBEAT, version, reply))
            self.epoch = self.response.member_epoch
            self.reported = self.tasks
            if self.response.active_tasks is not None:
                self.tasks = Tasks(_tasks(self.response.active_tasks), _tasks(self.response.standby_tasks))
        return None


def _tasks(entries):
    return frozenset((entry.subtopology_id, partition) for entry in entries for partition in entry.partitions)


def settle(*threads):
    for thread in threads * 5:
        assert thread.beat() is None
    return threads
