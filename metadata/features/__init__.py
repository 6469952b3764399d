"""The declarations of the features, one in each file: settings, conflicts and kinds of state (docs/architecture/features.md).

Change here: add a declaration to the list.
"""

from .compaction import COMPACTION
from .deduplication import DEDUPLICATION
from .delays import CANCELLATIONS_BY_KEY, DELAYS
from .growth import ORDERED_GROWTH
from .internal import INTERNAL
from .mirror import FENCES, MIRRORS
from .restore import LOST_REPLICAS
from .schemas import VALIDATION
from .shares import DEAD_LETTERS, SHARE_GROUPS, SUBSCRIPTIONS
from .streams import STREAMS_GROUPS
from .tenants import TENANTS
from .tiering import TIERS

FEATURES = (
    COMPACTION,
    DEAD_LETTERS,
    DEDUPLICATION,
    DELAYS,
    CANCELLATIONS_BY_KEY,
    FENCES,
    INTERNAL,
    LOST_REPLICAS,
    MIRRORS,
    ORDERED_GROWTH,
    SUBSCRIPTIONS,
    SHARE_GROUPS,
    STREAMS_GROUPS,
    TENANTS,
    TIERS,
    VALIDATION,
)
