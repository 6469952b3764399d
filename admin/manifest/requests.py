"""Sends the request of one step to the cluster: for a validation, or to make the change.

Another client may apply the same file at the same time. If it has made a change first, the step counts as done.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict
from typing import assert_never

from quorumlog.admin.acls import NOT_PERMITTED, Operation
from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, NotFound, Refused
from quorumlog.admin.permissions import check_topics, has_cluster_permission
from quorumlog.admin.queue_creation import check_group_settings
from quorumlog.admin.retry import poll
from quorumlog.admin.schemas.checking import NEW, Outcome
from quorumlog.admin.schemas.deletion import perform_deletion, plan_deletion
from quorumlog.admin.schemas.directory import Directory
from quorumlog.admin.schemas.importing import register
from quorumlog.admin.schemas.levels import INHERITED, change_level
from quorumlog.admin.schemas.registry import Refusal, Registry
from quorumlog.admin.topics import METADATA_LAG_S
from quorumlog.wire.codes import ErrorCode

from .model import DeclaredQueue, QueueOptions
from .steps import (
    AddPartitions,
    AlterQuotas,
    AlterSettings,
    ChangeAcl,
    CreateQueue,
    CreateTopic,
    DeleteQueue,
    DeleteSubject,
    DeleteTopic,
    RegisterSchema,
    SetCompatibility,
    SetReplicas,
    Step,
)

GONE = (ErrorCode.unknown_topic_or_partition, ErrorCode.group_id_not_found)


def validate(admin: Admin, step: Step) -> None:
    """Raise what the cluster would raise for a step, and change nothing."""
    name = step.name
    match step.request:
        case CreateTopic(topic=topic):
            with _unless_code(ErrorCode.topic_already_exists):
                admin.topics.check_create(
                    name, partitions=topic.partitions, replication_factor=topic.replication_factor, configs=topic.settings
                )
        case CreateQueue(queue=queue):
            _create_queue(admin, name, queue, validate_only=True)
        case AddPartitions(count=count):
            with _unless_grown(admin, name, count):
                admin.topics.check_partitions(name, count)
        case AlterSettings(of_topic=of_topic, of_group=of_group):
            if of_topic:
                admin.configs.alter(Resource.topic(name), of_topic, validate_only=True)
            if of_group:
                check_group_settings(admin.configs, name, of_group)
        case AlterQuotas(entity=entity, limits=limits):
            admin.quotas.alter(dict(entity), limits, validate_only=True)
        case DeleteTopic():
            _check_deletion(admin, [name])
        case DeleteQueue():
            # The group is deleted first. If a later request were refused, the queue would run its finished jobs again.
            with _unless_gone():
                _check_deletion(admin, admin.queues.check_delete(name))
                group = Resource.group(name)
                admin.configs.alter(group, dict.fromkeys(admin.configs.describe(group)), validate_only=True)
        case ChangeAcl():  # there is no request that only validates an ACL
            if not has_cluster_permission(admin, Operation.ALTER):
                raise Refused(ErrorCode.cluster_authorization_failed, NOT_PERMITTED)
        case SetReplicas() | SetCompatibility() | RegisterSchema() | DeleteSubject():
            pass  # the comparison has checked them
        case _:
            assert_never(step.request)


def perform(admin: Admin, registry: Callable[[], Registry], step: Step) -> None:
    """Make the change of a step. Raises AdminError."""
    name = step.name
    match step.request:
        case CreateTopic(topic=topic):
            admin.topics.create(
                name,
                partitions=topic.partitions,
                replication_factor=topic.replication_factor,
                configs=topic.settings,
                exist_ok=True,
            )
        case CreateQueue(queue=queue):
            _create_queue(admin, name, queue, validate_only=False)
        case AddPartitions(count=count):
            with _unless_grown(admin, name, count):
                admin.topics.add_partitions(name, count)
        case AlterSettings(of_topic=of_topic, of_group=of_group):
            if of_topic:
                admin.configs.alter(Resource.topic(name), of_topic)
            if of_group:
                admin.configs.alter(Resource.group(name), of_group)
        case AlterQuotas(entity=entity, limits=limits):
            admin.quotas.alter(dict(entity), limits)
        case SetCompatibility(level=level):
            change_level(registry(), name, level or INHERITED)
        case RegisterSchema(file=file):
            register(registry(), Directory((file,)), [Outcome(name, file.path, NEW)])
        case DeleteTopic():
            with _unless_gone():
                admin.topics.delete(name)
        case DeleteQueue():
            with _unless_gone():
                admin.queues.delete(name)
        case DeleteSubject():
            with _unless_gone():
                perform_deletion(registry(), plan_deletion(registry(), name))
        case ChangeAcl() | SetReplicas():
            raise AssertionError(f"ACLs are changed together, and a refused step is not performed: {step}")
        case _:
            assert_never(step.request)


def _create_queue(admin: Admin, name: str, queue: DeclaredQueue, *, validate_only: bool) -> None:
    """Create the missing parts of a queue. Later steps give it an unlimited retention, and an existing topic more partitions."""
    # A default is no request, so it does not conflict with the setting of a group that an early worker has created.
    defaults = asdict(QueueOptions())
    options = {key: value for key, value in asdict(queue.options).items() if value not in (defaults[key], -1)}
    partitions = queue.partitions if queue.partitions and admin.topics.find(name) is None else 1
    admin.queues.create(name, partitions=partitions, validate_only=validate_only, **options)


def _check_deletion(admin: Admin, topics: list[str]) -> None:
    if topics and not has_cluster_permission(admin, Operation.DELETE):
        check_topics(admin, topics, Operation.DELETE)


@contextmanager
def _unless_code(code: ErrorCode) -> Iterator[None]:
    try:
        yield
    except AdminError as error:
        if error.code is not code:
            raise


@contextmanager
def _unless_grown(admin: Admin, name: str, count: int) -> Iterator[None]:
    """Ignore the refusal of more partitions if the topic has them already."""
    try:
        yield
    except Refused as error:
        if error.code is not ErrorCode.invalid_partitions:
            raise
        if not poll(lambda: len(admin.topics.describe(name).partitions) >= count, bool, timeout_s=METADATA_LAG_S, pause_s=0.1):
            raise


@contextmanager
def _unless_gone() -> Iterator[None]:
    """Ignore the error that the thing to delete does not exist."""
    try:
        yield
    except AdminError as error:
        if not (isinstance(error, NotFound) or error.code in GONE or (isinstance(error, Refusal) and error.is_unknown)):
            raise
