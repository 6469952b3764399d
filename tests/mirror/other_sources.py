"""Lets a cluster in this process pose as Apache Kafka, or as one with an old level."""

from dataclasses import replace

from quorumlog.admin import Admin
from quorumlog.node.handlers import api_versions
from quorumlog.wire.levels import FEATURE

KAFKA = None  # it has no such feature


def report_level(monkeypatch, cluster, level):
    """Let the nodes of a cluster, and of later ones with its id, report another level of quorumlog's own feature.

    With KAFKA, a mirror gets no cuts from such a source, and knows it only by its topics.
    """
    features_of = api_versions.features_of
    with Admin(cluster.bootstrap_servers) as admin:
        cluster_id = admin.metadata(()).cluster_id

    def reported(image):
        features = features_of(image)
        if image.cluster_id != cluster_id:
            return features
        if level is KAFKA:
            return tuple(feature for feature in features if feature.name != FEATURE)
        return tuple(replace(feature, level=level) if feature.name == FEATURE else feature for feature in features)

    monkeypatch.setattr(api_versions, "features_of", reported)
