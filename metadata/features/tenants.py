"""Declares tenants. `configs/tenant.py` has their settings, and `metadata/tenants.py` enforces their limits."""

from collections.abc import Iterator

from ..image import Image
from .declaration import Declaration, Downgrade
from .state_kind import CARRIED, StateKind, carried

REPLICAS_MIN, SCHEMAS_MAX = "replication.factor.min", "schemas.max"
GROUPS_MAX, TRANSACTIONAL_IDS_MAX = "groups.per.node.max", "transactional.ids.per.node.max"
CONNECTIONS_MAX = "connections.per.node.max"
LATER_LIMITS = (REPLICAS_MIN, SCHEMAS_MAX, GROUPS_MAX, TRANSACTIONAL_IDS_MAX, CONNECTIONS_MAX)
# Kafka Streams deletes repartitioned records itself. They keep their old timestamps, so retention could delete them unread.
OF_STREAMS = ("-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic")

TENANT_STATE = StateKind(
    name="tenants",
    stored_in=("tenant",),
    needs=(),
    mirror=carried("with `--rules`"),
    bucket=CARRIED,
    files=carried("with `--rules`"),
    translation=None,
)

TENANTS = Declaration(
    name="tenants",
    level=3,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(lambda image: image.access.tenants, "delete the tenants"),
    state_kinds=(TENANT_STATE,),
)

TENANT_LIMITS = Declaration(
    name="tenants with a minimum of replicas, or with limits of schemas, groups, transactional ids or connections",
    level=4,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(
        lambda image: (name for name, given in image.access.tenants.items() if any(key in given for key in LATER_LIMITS)),
        "delete these limits of the tenants",
    ),
    state_kinds=(),  # they travel with their tenant
)


def _exempt_topics(image: Image) -> Iterator[str]:
    """Yield the Kafka Streams topics whose retention exceeds their tenant's limit.

    They prevent a downgrade: an older controller would lower their retention to the limit when any of their settings changes.
    """
    limits = {
        tenant["prefix"]: int(tenant["retention.ms.max"])
        for tenant in image.access.tenants.values()
        if "retention.ms.max" in tenant
    }
    for topic, topic_settings in image.topic_configs.items():
        for prefix, limit_ms in limits.items() if topic.endswith(OF_STREAMS) else ():
            if topic.startswith(prefix) and not 0 <= int(topic_settings.get("retention.ms", 0)) <= limit_ms:
                yield topic


STREAMS_EXEMPTION = Declaration(
    name="topics of Kafka Streams beyond the retention limit of their tenant",
    level=4,
    settings=(),
    switch=None,
    state=None,
    conflicts={},
    downgrade=Downgrade(_exempt_topics, "delete the tenant's retention.ms.max, or lower retention.ms of the topics"),
    state_kinds=(),  # the retention travels with its topic
)
