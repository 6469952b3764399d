"""Declares tenants. `configs/tenant.py` has their settings, and `metadata/tenants.py` enforces their limits."""

from .declaration import Declaration
from .state_kind import CARRIED, StateKind, carried

REPLICAS_MIN, SCHEMAS_MAX = "replication.factor.min", "schemas.max"
GROUPS_MAX, TRANSACTIONAL_IDS_MAX = "groups.per.node.max", "transactional.ids.per.node.max"
CONNECTIONS_MAX = "connections.per.node.max"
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
    settings=(),
    switch=None,
    conflicts={},
    state_kinds=(TENANT_STATE,),
)
