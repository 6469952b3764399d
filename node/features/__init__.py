"""The features of a node, one in each folder. The node starts and stops this list (docs/architecture/features.md).

Change here: add a feature to the list.
"""

from .audit.feature import Auditing
from .delays.feature import Delays
from .lag.feature import Lag
from .mirror.feature import Mirrors
from .schemas.feature import Schemas
from .shares.feature import Shares
from .tenants.feature import TenantStorage
from .tiering.feature import TieredStorage

FEATURES = (Auditing, Delays, Lag, Mirrors, Schemas, Shares, TenantStorage, TieredStorage)
