"""Client quotas: which rate limit applies, and how long a client must wait after exceeding it.

See KIP-13, KIP-55, KIP-546, KIP-599 and KIP-612. The first of these limits that exists applies. Clients with the same limit share
it, except that a limit which names "each" is separate for each user or client id:

    user A, client id B             user A, each client id          user A
    each user, client id B          each user, each client id       each user
    client id B                     each client id

Each client has a burst reserve of ten seconds' worth, which refills at the rate of the limit. For example, with a limit of 1
MB/s, an idle client that sends 12 MB at once must wait 2 s. If it sends another 1 MB after that wait, it must wait 1 s.

Kafka adds up the last eleven seconds instead, except for partition mutations (KIP-599). It forgets a whole burst after eleven
seconds, so a client that is always too fast repeatedly sends ten seconds' worth at once.
"""

from collections import OrderedDict
from dataclasses import dataclass, field
from math import inf

from quorumlog.metadata.access.entries import DEFAULT_ENTITY, QuotaEntity
from quorumlog.metadata.access.quotas import CONTROLLER_MUTATION_RATE, IP_QUOTA_KEYS, NAME_LENGTH_MAX
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.wire.values import Value

BURST_S = 10.0  # what Kafka allows at first with its defaults of quota.window.size.seconds and quota.window.num
BURST_OF_MUTATIONS_S = 11.0
REMEMBERED_MAX = 20_000  # entries in each of the two tables of `QuotaUsage`: at most about 40 MB
REMEMBERED_S = 600.0  # otherwise the ids of former clients would fill the cache of limits

Quotas = PersistentMap[QuotaEntity, PersistentMap[str, float]]


class RateLimit(Value, frozen=True):
    """A rate limit, and the clients that share it. The usage of clients with equal `sharers` is added up."""

    value: float
    sharers: QuotaEntity


def limit_of_client(quotas: Quotas, key: str, user: str, client_id: str) -> RateLimit | None:
    """Return the most specific limit of the quota `key` for this user and client id, or None if there is none."""
    by_client = QuotaEntity(None, client_id)
    by_user = QuotaEntity(user)
    by_both = QuotaEntity(user, client_id)
    for entity, sharers in (
        (by_both, by_both),
        (QuotaEntity(user, DEFAULT_ENTITY), by_both),
        (by_user, by_user),
        (QuotaEntity(DEFAULT_ENTITY, client_id), by_both),
        (QuotaEntity(DEFAULT_ENTITY, DEFAULT_ENTITY), by_both),
        (QuotaEntity(DEFAULT_ENTITY), by_user),
        (by_client, by_client),
        (QuotaEntity(None, DEFAULT_ENTITY), by_client),
    ):
        if (value := _value(quotas, entity, key)) is not None:
            return RateLimit(value, sharers)
    return None


def limit_of_address(quotas: Quotas, key: str, ip: str) -> RateLimit | None:
    """Return the limit of the quota `key` for this IP address, or else the default for addresses, or None."""
    for entity_ip in (ip, DEFAULT_ENTITY):
        if (value := _value(quotas, QuotaEntity(ip=entity_ip), key)) is not None:
            return RateLimit(value, QuotaEntity(ip=ip))
    return None


def _value(quotas: Quotas, entity: QuotaEntity, key: str) -> float | None:
    values = quotas.get(entity)
    return None if values is None else values.get(key)


class Reserve:
    """A token bucket that allows bursts above a rate limit. One request may overdraw it; the next one must then wait."""

    __slots__ = ("_at", "_burst_s", "_taken_s")

    def __init__(self, burst_s: float) -> None:
        """Start with a full reserve, which holds `burst_s` seconds' worth at the rate of the limit."""
        self._burst_s = burst_s
        # In seconds at the rate of the limit: a lower limit must not make clients wait for what the former one allowed.
        self._taken_s = 0.0
        self._at = 0.0  # when `_taken_s` was last updated

    def use(self, amount: float, limit: float, now: float, wait_max_s: float = inf) -> float:
        """Charge `amount` to the reserve, and return the seconds until it is no longer overdrawn.

        A negative result is the remaining reserve, in seconds. Debt that needs a wait of more than `wait_max_s` is forgiven. A
        negative `amount` refunds a charge made at the same `now`.
        """
        taken_s = max(0.0, self._taken_s - (now - self._at)) + amount / limit
        self._taken_s = min(taken_s, self._burst_s + wait_max_s)
        self._at = now
        return self._taken_s - self._burst_s

    def is_full(self, now: float) -> bool:
        """Return whether the reserve has refilled, so that a new one would do the same."""
        return now - self._at >= self._taken_s


@dataclass(slots=True)
class QuotaUsage:
    """The quota usage of all clients that have a limit, with a cache of their limits.

    The node owns it. The least recently active client is forgotten if its reserve is full again, or if there are too many.
    """

    quotas: Quotas = field(default_factory=PersistentMap)
    _limits: dict[tuple[str, str, str], RateLimit | None] = field(default_factory=dict)
    _limits_until: float = 0.0  # the first new client after this time clears the cache
    _used: OrderedDict[tuple[str, QuotaEntity], Reserve] = field(default_factory=OrderedDict)

    def change(self, quotas: Quotas) -> None:
        """Replace the quotas, with immediate effect. Each reserve keeps the same remaining fraction."""
        self.quotas = quotas
        self._limits.clear()

    def limit(self, key: str, name: str, client_id: str = "", *, now: float) -> RateLimit | None:
        """Return a client's limit for the quota `key`, if any. `name` is the user, or the IP address for an address quota."""
        # A client chooses its id, and could fill the memory with long ones.
        cache_key = _, name, client_id = key, name[:NAME_LENGTH_MAX], client_id[:NAME_LENGTH_MAX]
        if cache_key in self._limits:
            return self._limits[cache_key]
        if len(self._limits) >= REMEMBERED_MAX or now >= self._limits_until:
            self._limits.clear()
            self._limits_until = now + REMEMBERED_S
        if key in IP_QUOTA_KEYS:
            limit = limit_of_address(self.quotas, key, name)
        else:
            limit = limit_of_client(self.quotas, key, name, client_id)
        self._limits[cache_key] = limit
        return limit

    def use(self, key: str, limit: RateLimit, amount: float, now: float, wait_max_s: float = inf) -> float:
        """Charge `amount` to the limit, and return the seconds that the client must wait, at most `wait_max_s`.

        A result of 0 or less means no wait.
        """
        reserve = self._used.get((key, limit.sharers))
        if reserve is None:
            for _ in range(2):  # more than are added, so that the table shrinks
                if self._used and next(iter(self._used.values())).is_full(now):
                    self._used.popitem(last=False)
            reserve = Reserve(BURST_OF_MUTATIONS_S if key == CONTROLLER_MUTATION_RATE else BURST_S)
            self._used[key, limit.sharers] = reserve
            if len(self._used) > REMEMBERED_MAX:
                self._used.popitem(last=False)
        else:
            self._used.move_to_end((key, limit.sharers))
        return reserve.use(amount, limit.value, now, wait_max_s)
