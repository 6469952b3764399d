"""The settings that a client states for a topic that it creates, because a tenant or the cluster can have other defaults."""

from quorumlog.metadata.features.conflicts import needed_settings
from quorumlog.metadata.features.shares import DEAD_LETTERS
from quorumlog.metadata.old_retention import has_old_retry_retention

__all__ = ["KEEPING_ALL", "has_old_retry_retention"]

KEEPING_ALL = needed_settings(DEAD_LETTERS)  # no record is dropped or delayed
