"""Translates between the options of a queue and the settings of its group and its topic."""

from quorumlog.admin.queue_creation import RETENTION
from quorumlog.admin.settings.properties import as_text
from quorumlog.metadata.configs.share import MEMBER_LOCKS_MAX
from quorumlog.metadata.features.delays import DELAY_ENABLE
from quorumlog.metadata.features.shares import FINISHED_RETENTION, FINISHED_RETENTION_MS
from quorumlog.metadata.old_retention import old_jobs_ms

from .model import QueueOptions
from .settings import duration_text
from .state import QueueState, TopicState

JOB_TIMEOUT, ATTEMPTS, ORDERING = "share.record.lock.duration.ms", "share.delivery.count.limit", "share.ordering"
BACKOFF, BACKOFF_MAX = "share.backoff.ms", "share.backoff.max.ms"


def options_of(queue: QueueState, topic: TopicState) -> QueueOptions:
    """Return the options that an existing queue has."""
    of_group = queue.settings
    retention_ms = int(topic.values[RETENTION])
    if topic.values.get(FINISHED_RETENTION, "-1") != "-1":
        has_default_retention = retention_ms == queue.longest_retention_ms
    else:
        has_default_retention = not topic.states_finished_retention and retention_ms == old_jobs_ms(queue.longest_retention_ms)
    return QueueOptions(
        job_timeout_ms=int(of_group[JOB_TIMEOUT]),
        attempts=int(of_group[ATTEMPTS]),
        backoff_ms=int(of_group[BACKOFF]),
        jobs_per_worker=int(of_group[MEMBER_LOCKS_MAX]),
        is_ordered=of_group[ORDERING] == "key",
        retention_ms=None if has_default_retention else retention_ms,
        has_delays=topic.values.get(DELAY_ENABLE) == "true",
    )


def group_settings(options: QueueOptions) -> dict[str, str]:
    return {
        JOB_TIMEOUT: str(options.job_timeout_ms),
        ATTEMPTS: str(options.attempts),
        BACKOFF: str(options.backoff_ms),
        MEMBER_LOCKS_MAX: str(options.jobs_per_worker),
        ORDERING: "key" if options.is_ordered else "none",
    }


def topic_settings(options: QueueOptions, queue: QueueState) -> dict[str, str]:
    """Return the settings for a queue's topic."""
    is_default = options.retention_ms is None
    return {
        RETENTION: str(queue.longest_retention_ms if is_default else options.retention_ms),
        FINISHED_RETENTION: str(FINISHED_RETENTION_MS if is_default else -1),
        DELAY_ENABLE: as_text(options.has_delays),
    }


def as_in_file(options: QueueOptions) -> dict[str, str | int | bool]:
    """Return the options with the keys and the values that a file has for them. A default retention is left out."""
    retention = {} if options.retention_ms is None else {"retention": duration_text(options.retention_ms)}
    return {
        "job_timeout": duration_text(options.job_timeout_ms),
        "attempts": options.attempts,
        "backoff": duration_text(options.backoff_ms),
        "jobs_per_worker": options.jobs_per_worker,
        "ordered": options.is_ordered,
        **retention,
        "delays": options.has_delays,
    }


def stated_options(options: QueueOptions) -> dict[str, str | int | bool]:
    """Return those options that are not the defaults, as a file has them."""
    defaults = as_in_file(QueueOptions())
    return {key: value for key, value in as_in_file(options).items() if value != defaults.get(key)}
