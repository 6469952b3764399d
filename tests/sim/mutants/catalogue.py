"""The catalogue of all planted bugs.

Each is a plausible mistake that breaks one guarantee, and does not show in a short, healthy run. `needs` says what exposes it.

Some guards stand behind one another: with one of them missing nothing can be seen, so they have no mutant of their own:
- the epoch in `Partition.on_diverging` and `apply_fetched`: a stream's handles are fresh for each epoch;
- the epoch in `ReplicaCore.on_acknowledged`: a new epoch forgets its followers (`keeps-old-acknowledgments` takes that away);
- the start of the epoch in `ReplicaCore._may_join`: whoever is outside the ISR lags, too, until it had all there
  was at some moment of this epoch;
- the sync of a cut: at the next beginning epochs are compared again;
- the broker epochs of a proposed ISR: only a lost disk makes them matter;
- read rounds and the freshness of a session: they protect acks=1, of which nothing is judged here;
- the rule of Raft's figure 8: entries of an old term travel in one message with the new leader's mark, and commit with it;
- pre-votes and check-quorum: without them elections are many, not wrong.
"""

from .access import ACCESS
from .backups import BACKUPS
from .chart import CHART
from .clocks import CLOCKS
from .compaction import COMPACTION
from .controller import CONTROLLER
from .dedup import DEDUP
from .delays import DELAYS
from .disaster_recovery import DISASTER_RECOVERY
from .groups import GROUPS
from .growth import GROWTH
from .journal import JOURNAL
from .mirroring import MIRRORING
from .mutant import Mutant
from .outages import OUTAGES
from .raft import RAFT
from .rebuilding import REBUILDING
from .rechecks import all_rechecks
from .refresh_hints import REFRESH_HINTS
from .replication import REPLICATION
from .requests import REQUESTS
from .results import RESULTS
from .schemas import SCHEMAS
from .scrubbing import SCRUBBING
from .shares import SHARES
from .sickness import SICKNESS
from .storage import STORAGE
from .streams import STREAMS
from .tenants import TENANTS
from .tiering import TIERING
from .transactions import TRANSACTIONS

CATALOGUE: tuple[Mutant, ...] = (
    *REPLICATION,
    *STORAGE,
    *JOURNAL,
    *REBUILDING,
    *REQUESTS,
    *REFRESH_HINTS,
    *CONTROLLER,
    *RAFT,
    *GROUPS,
    *STREAMS,
    *GROWTH,
    *COMPACTION,
    *TRANSACTIONS,
    *DEDUP,
    *DELAYS,
    *CLOCKS,
    *OUTAGES,
    *ACCESS,
    *TENANTS,
    *SCHEMAS,
    *SCRUBBING,
    *SICKNESS,
    *SHARES,
    *TIERING,
    *MIRRORING,
    *DISASTER_RECOVERY,
    *BACKUPS,
    *CHART,
    *RESULTS,
)


def find(name: str) -> Mutant:
    """Return the mutant called `name`, or raise a KeyError that lists the valid names."""
    by_name = {mutant.name: mutant for mutant in CATALOGUE}
    if ":" in name:  # only then, because the search for rechecks parses the node's code
        by_name = {mutant.name: mutant for mutant in all_rechecks()}
    if name not in by_name:
        raise KeyError(f"there is no mutant {name!r}; there are {', '.join(by_name)}")
    return by_name[name]
