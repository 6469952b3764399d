"""The catalogue of all planted bugs.

Each is a plausible mistake that breaks one guarantee, and does not show in a short, healthy run. `needs` says what exposes it.
A bug belongs here only if a harness discovers it by its own search. A situation that must be set up by hand gets a unit test.

These safeguards have no mutant, because removing only one of them violates no invariant:
- the epoch check in `Partition.on_diverging` and `apply_fetched`: a stream gets new handles in each epoch;
- the epoch check in `ReplicaCore.on_acknowledged`: a new epoch resets its followers;
- the epoch's start in `ReplicaCore._may_join`: a replica outside the ISR also lags until it catches up in this epoch;
- the fsync after a truncation: epochs are compared again at the next start;
- the broker epochs of a proposed ISR: they matter only after a disk is lost;
- read rounds and the freshness of a session: they protect early acks, which the simulator does not check;
- the rule of Raft's figure 8: entries of an old term are sent and committed together with the new leader's first entry;
- pre-votes and check-quorum: without them, elections are more frequent but still safe.
"""

from .absences import ABSENCES
from .access import ACCESS
from .compaction import COMPACTION
from .controller import CONTROLLER
from .dedup import DEDUP
from .delays import DELAYS
from .disaster_recovery import DISASTER_RECOVERY
from .groups import GROUPS
from .growth import GROWTH
from .journal import JOURNAL
from .links import LINKS
from .mirroring import MIRRORING
from .mutant import Mutant
from .outages import OUTAGES
from .pairs import PAIRS
from .raft import RAFT
from .refresh_hints import REFRESH_HINTS
from .replication import REPLICATION
from .requests import REQUESTS
from .rounds import ROUNDS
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
    *ROUNDS,
    *STORAGE,
    *JOURNAL,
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
    *OUTAGES,
    *ABSENCES,
    *ACCESS,
    *TENANTS,
    *SCHEMAS,
    *SCRUBBING,
    *SICKNESS,
    *LINKS,
    *SHARES,
    *TIERING,
    *MIRRORING,
    *DISASTER_RECOVERY,
    *PAIRS,
)


def find(name: str) -> Mutant:
    """Return the mutant called `name`, or raise a KeyError that lists the valid names."""
    by_name = {mutant.name: mutant for mutant in CATALOGUE}
    if name not in by_name:
        raise KeyError(f"there is no mutant {name!r}; there are {', '.join(by_name)}")
    return by_name[name]
