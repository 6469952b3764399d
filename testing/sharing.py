"""Sharing of one cluster among tests, so that no test sees the faults, topics or consumers of another."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from os import PathLike
from typing import ClassVar
from unittest import TestCase

from quorumlog.local.memory.cluster import Cluster


@contextmanager
def borrowed(cluster: Cluster) -> Iterator[Cluster]:
    """Lend a shared cluster to a `with` block. Afterwards, end all faults, and remove the block's topics and group members."""
    topics_before = set(cluster.topics())
    members_before = set(cluster.group_members())
    try:
        yield cluster
    finally:
        cluster.heal()
        for member in set(cluster.group_members()) - members_before:
            cluster.expel(member)  # otherwise the next test with this group would wait until the member's session ends
        for topic in set(cluster.topics()) - topics_before:
            cluster.delete_topic(topic)


class ClusterMixin(TestCase):
    """A unittest mixin that provides `self.cluster`, shared by the tests of the class. List it before other base classes."""

    cluster: ClassVar[Cluster]
    cluster_nodes: ClassVar[int] = 3
    cluster_settings: ClassVar[Mapping[str, object]] = {}
    cluster_apply: ClassVar[str | PathLike[str] | None] = None

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(Cluster(cls.cluster_nodes, settings=cls.cluster_settings, apply=cls.cluster_apply))
        super().setUpClass()

    def setUp(self) -> None:
        self.enterContext(borrowed(self.cluster))
        super().setUp()
