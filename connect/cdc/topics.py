"""Creates the topics of a capture, and notices when one of them was deleted.

A position has the ids of the topics that its events went to, so that the deletion of a topic is noticed. A topic with another id
is a restored or mirrored one if it has records, and otherwise a new one. Therefore no event may be committed to a new topic
before its table is scheduled for a new copy: each commit checks the ids of its topics.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Any

import confluent_kafka
from confluent_kafka import IsolationLevel, KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec

from quorumlog.admin import TopicPartition, Unavailable
from quorumlog.admin.records.clients import create_without_age_limit, sentence, with_known_nodes
from quorumlog.admin.records.continuity import UNKNOWN
from quorumlog.admin.records.last import last_of_each
from quorumlog.admin.records.positions import Span
from quorumlog.admin.retry import persist
from quorumlog.connect.cdc.cluster_calls import REFUSALS, REQUEST_S, STEP_S, committed_reader, error_of, wait_in_steps
from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.envelope import topic_of
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.librdkafka import SILENT

SIZE_SETTING = "max.message.bytes"


class CaptureTopics:
    """What one publisher knows about its topics. Methods raise TransientClusterError, and CaptureError for a final refusal."""

    def __init__(
        self, settings: Mapping[str, Any], config: Config, topics: Collection[str], is_stopping: Callable[[], bool]
    ) -> None:
        """Create an admin client with librdkafka's `settings`. `topics` are those of the captured tables."""
        self._settings = dict(settings)
        self._config = config
        self._topics = set(topics)
        self._is_stopping = is_stopping
        self._known: set[str] = set()  # topics that are known to exist
        self.uncompacted: set[str] = set()  # of the topics that exist: only these accept an event without a key
        self._ids: dict[str, str] = {}  # of the topics that have events
        self._admin = AdminClient(self._settings, logger=SILENT)

    def client_settings(self) -> dict[str, Any]:
        """Return librdkafka's settings for further clients, with the addresses of all nodes."""
        return with_known_nodes(self._settings, self._admin)

    def examine(self) -> list[int]:
        """Return the batch sizes that the tables' topics accept, where known. Also validate the creation of missing topics."""
        resources = [ConfigResource(ConfigResource.Type.TOPIC, topic) for topic in sorted(self._topics)]
        requests = self._admin.describe_configs(resources, request_timeout=REQUEST_S) if resources else {}
        limits = []
        for resource, request in requests.items():
            try:
                values = self._result(request)
                limits.append(values[SIZE_SETTING].value)
                self._known.add(resource.name)
                if "compact" not in values["cleanup.policy"].value:
                    self.uncompacted.add(resource.name)
            except KafkaException:  # it does not exist, or this client may not see its settings
                self._create(resource.name, self._config.partitions, self._config.topic_settings, is_trial=True)
                limits.append(self._config.topic_settings.get(SIZE_SETTING, ""))
        return [max(1, int(limit) * 19 // 20) for limit in limits if limit.isdecimal()]  # compression can add some bytes

    def ensure(self, topic: str, partitions: int, config: Mapping[str, str]) -> None:
        """Create the topic unless it is known to exist."""
        if topic not in self._known:
            self._create(topic, partitions, config)
            self._known.add(topic)

    def expect_ids(self, topic_ids: Mapping[str, str]) -> None:
        """Take the ids of a stored position as those that the topics must have."""
        self._ids = dict(topic_ids)

    def recreate_deleted(self, position: CapturePosition) -> list[str]:
        """Create the missing topics of tables again, and return all that have lost the events before the position."""
        stored_ids = {topic: topic_id for topic, topic_id in self._ids.items() if topic in self._topics}
        if not position.topic_ids:  # version 0.5 has stored none
            self._ids = self._ids_of(self._topics & self._topics_of(position))
            return []
        self._ids = self._ids_of(stored_ids)
        missing = sorted(stored_ids.keys() - self._ids.keys())
        for topic in missing:  # one node may not know a topic yet, so only its creation proves that it was gone
            self._create(topic, self._config.partitions, self._config.topic_settings)
        self._ids |= self._await_ids(missing)
        replaced = {topic for topic, topic_id in stored_ids.items() if self._ids[topic] != topic_id}
        replaced |= set(missing)  # before Kafka 2.8, all ids are zero
        return sorted(replaced - self.with_records(replaced))

    def check_ids(self) -> None:
        """Raise TransientClusterError if a topic with events was deleted."""
        self._check_ids(list(self._ids))

    def ids_to_commit(self, position: CapturePosition, written: set[str]) -> dict[str, str]:
        """Return the topic ids to store with a position. Raises TransientClusterError if a `written` topic was deleted."""
        self._check_ids(written & self._ids.keys())
        self._ids |= self._await_ids(written - self._ids.keys())
        return {topic: self._ids[topic] for topic in sorted(self._topics_of(position) & self._ids.keys())}

    def with_records(self, topics: Collection[str]) -> set[str]:
        """Return those of these topics that have or once had committed records. Without READ, aborted ones count too."""
        partitions = [
            TopicPartition(topic, partition.id)
            for topic, description in self._describe(topics).items()
            for partition in description.partitions
        ]
        if not partitions:
            return set()
        try:
            starts = self._offsets(partitions, OffsetSpec.earliest())
            ends = self._offsets(partitions, OffsetSpec.latest())
            trimmed = {partition.topic for partition in partitions if starts[partition] > 0}
            unread = {partition: Span(0, ends[partition]) for partition in partitions if partition.topic not in trimmed}
            return trimmed | {partition.topic for partition in _with_committed_records(self._settings, unread)}
        except Unavailable as error:
            raise TransientClusterError(str(error)) from error
        except KafkaException as error:
            raise error_of(error) from error

    def _topics_of(self, position: CapturePosition) -> set[str]:
        return {topic_of(self._config.name, table) for table in position.tables}

    def _check_ids(self, topics: Collection[str]) -> None:
        ids = self._ids_of(topics)
        for topic in topics:
            if ids.get(topic) != self._ids[topic]:
                raise TransientClusterError(f"topic {topic} was deleted")

    def _describe(self, topics: Collection[str]) -> dict[str, Any]:
        """Return the descriptions of those topics that a node of the cluster knows. If that node fails, ask another one."""
        return persist(lambda: self._describe_once(topics), REQUEST_S, self._may_retry)

    def _may_retry(self, error: BaseException) -> bool:
        return isinstance(error, TransientClusterError) and not self._is_stopping()

    def _describe_once(self, topics: Collection[str]) -> dict[str, Any]:
        requests = self._admin.describe_topics(TopicCollection(list(topics)), request_timeout=STEP_S) if topics else {}
        descriptions = {}
        for topic, request in requests.items():
            try:
                descriptions[topic] = self._result(request)
            except KafkaException as error:
                if error.args[0].code() not in UNKNOWN:
                    raise error_of(error) from error
        return descriptions

    def _ids_of(self, topics: Collection[str]) -> dict[str, str]:
        return {topic: str(description.topic_id) for topic, description in self._describe(topics).items()}

    def _await_ids(self, topics: Collection[str]) -> dict[str, str]:
        """Return the ids of topics that may just have been created."""

        def all_ids() -> dict[str, str]:
            ids = self._ids_of(topics)
            if missing := sorted(set(topics) - ids.keys()):
                raise TransientClusterError(f"the cluster does not know topic {missing[0]}")
            return ids

        return persist(all_ids, STEP_S, self._may_retry)

    def _offsets(self, partitions: Collection[TopicPartition], wanted: OffsetSpec) -> dict[TopicPartition, int]:
        requests = self._admin.list_offsets(
            {confluent_kafka.TopicPartition(*partition): wanted for partition in partitions},
            isolation_level=IsolationLevel.READ_COMMITTED,
            request_timeout=REQUEST_S,
        )
        return {TopicPartition(key.topic, key.partition): self._result(request).offset for key, request in requests.items()}

    def _create(self, topic: str, partitions: int, config: Mapping[str, str], *, is_trial: bool = False) -> None:
        """Create the topic unless it exists. With `is_trial`, only validate the request.

        It keeps its records forever, unless `config` or a policy of the cluster has a limit.
        """

        def create(settings: Mapping[str, str]) -> None:
            new_topic = NewTopic(topic, partitions, self._config.replicas, config=dict(settings))
            self._result(self._admin.create_topics([new_topic], request_timeout=REQUEST_S, validate_only=is_trial)[topic])

        try:
            create_without_age_limit(create, config)
        except KafkaException as error:
            code = error.args[0].code()
            # The cluster's own default lacks nodes only while they start.
            if code in REFUSALS or (code == KafkaError.INVALID_REPLICATION_FACTOR and self._config.replicas > 0):
                if not self._exists(topic):
                    raise CaptureError(f"the cluster refuses to create topic {topic}: {sentence(error.args[0])}") from error
            elif code != KafkaError.TOPIC_ALREADY_EXISTS:
                raise TransientClusterError(sentence(error.args[0])) from error

    def _exists(self, topic: str) -> bool:
        try:
            return topic in self._admin.list_topics(timeout=REQUEST_S).topics
        except KafkaException as error:
            raise TransientClusterError(sentence(error.args[0])) from error

    def _result(self, request: Any) -> Any:
        """Wait for the result of an admin request. Raises KafkaException, and TransientClusterError after a timeout."""
        try:
            return wait_in_steps(request.result, 2 * REQUEST_S, self._is_stopping)
        except TimeoutError as error:
            raise TransientClusterError("the cluster does not respond") from error


def _with_committed_records(settings: Mapping[str, Any], logs: Mapping[TopicPartition, Span]) -> list[TopicPartition]:
    """Return the partitions with a committed record. If the user may not read them, return all that are not empty."""
    filled = {partition: log for partition, log in logs.items() if log.count}
    if not filled:
        return []
    try:
        with committed_reader(settings) as reader:
            return [partition for partition, records in last_of_each(reader, filled, 1).items() if records]
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_AUTHORIZATION_FAILED:
            raise
        return list(filled)
