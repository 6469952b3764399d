"""Slows down clients that exceed a quota, as Kafka does since KIP-219.

    what was used  ->  the time to wait  ->  the response is sent at once, and contains it
                                         ->  until it is over, nothing more is read from this connection

Other connections go on, and so does the work for requests that were received before.

The users of a tenant also share its rates. The longer of both waits applies.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Generator
from dataclasses import dataclass, replace
from functools import cache, partial
from math import inf
from typing import Any, Protocol

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.access.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    CONTROLLER_MUTATION_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from quorumlog.metadata.configs.tenant import RATES, tenants_of
from quorumlog.metadata.image import Image
from quorumlog.security.client import Client
from quorumlog.security.quotas import BURST_OF_MUTATIONS_S, BURST_S, QuotaUsage, Reserve
from quorumlog.wire.catalogue import FETCH, PRODUCE
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.fetch import FetchResponse
from quorumlog.wire.produce import ProduceResponse
from quorumlog.wire.schema import MessageDirection, all_fields

from .waiting import Waiting

THROTTLE_TIME = "throttle_time_ms"
SMOOTH_S = 1.0  # a client that is this far ahead of its quota is in a burst
PAUSE_FOR_TIME_MAX_S = 1.0  # as in Kafka: a single slow request should not stop a client for long
BYTE_RATES: dict[int, str] = {PRODUCE: PRODUCER_BYTE_RATE, FETCH: CONSUMER_BYTE_RATE, ApiKey.SHARE_FETCH: CONSUMER_BYTE_RATE}


class QuotaOverdrawn(Exception):
    """Raised to close a new connection whose tenant is far beyond its byte rate. The message is for the log."""


class QuotaSubject(Protocol):
    """The fields of a `Call` that decide which quota applies: the client and its client id."""

    @property
    def client(self) -> Client: ...

    @property
    def client_id(self) -> str | None: ...


@dataclass(slots=True)
class TenantRate:
    """The limit and the usage of one quota that the users of one tenant share on this node."""

    reserve: Reserve
    limit: int | None = None
    used: float = 0.0
    throttled_s: float = 0.0


class Throttling:
    """Tracks what clients and tenants use of their quotas, and computes how long each client must pause.

    Owned by the node. In a cluster without quotas, a request pays only for a test of `is_on`.
    """

    def __init__(self, clock: Clock) -> None:
        """Start without quotas. `clock` measures the time that handlers take."""
        self.is_on = False
        self.throttled_s: defaultdict[str, float] = defaultdict(float)  # by quota
        self._clock = clock
        self._usage = QuotaUsage()
        self.of_tenants: dict[tuple[str, str], TenantRate] = {}  # by tenant and quota
        self._of_users: dict[str, dict[str, TenantRate]] = {}  # the same, by user and quota

    def on_image(self, old: Image, image: Image, _records: object) -> None:
        if image.access.quotas is not self._usage.quotas:
            self._usage.change(image.access.quotas)
        if image.access.tenants is not old.access.tenants:
            self._on_tenants(image)
        self.is_on = bool(image.access.quotas or self._of_users)

    def _on_tenants(self, image: Image) -> None:
        """Rebuild the rates of the tenants from a new image.

        A rate keeps its remaining reserve unless its limit changes. An operator can thus end a long wait by changing the limit.
        """
        previous_rates = self.of_tenants
        self.of_tenants = {}
        self._of_users = {}
        for name, tenant in tenants_of(image).by_name.items():
            rates = {}
            for quota in RATES:
                reserve = Reserve(BURST_OF_MUTATIONS_S if quota == CONTROLLER_MUTATION_RATE else BURST_S)
                rates[quota] = self.of_tenants[name, quota] = previous_rates.get((name, quota)) or TenantRate(reserve)
                if rates[quota].limit != (limit := tenant.numbers.get(quota)):
                    rates[quota].limit, rates[quota].reserve = limit, reserve
            self._of_users |= dict.fromkeys(tenant.users, rates)

    def charge(self, quota: str, call: QuotaSubject, amount: float, *, wait_max_s: float = inf) -> None:
        """Count what the client has used. If that is too much, nothing is read from its connection for a while.

        A client that has used more than a small part of its reserve may go on, but other clients have precedence.
        """
        wait_s = self._use(quota, call, amount, wait_max_s)
        now = asyncio.get_running_loop().time()
        client = call.client
        if wait_s > 0:
            self.throttled_s[quota] += wait_s
            client.throttled_until = max(client.throttled_until, now + wait_s)
        if wait_s > SMOOTH_S - BURST_S:
            client.in_burst_until = max(client.in_burst_until, now + wait_s + BURST_S - SMOOTH_S)

    def _use(self, quota: str, call: QuotaSubject, amount: float, wait_max_s: float = inf) -> float:
        """Charge `amount` to the client's and its tenant's quota, and return the seconds until both are kept; 0 or less if they
        are.
        """
        now = asyncio.get_running_loop().time()
        limit = self._usage.limit(quota, call.client.principal.name, call.client_id or "", now=now)
        wait_s = self._use_of_tenant(quota, call.client, amount, wait_max_s) if self._of_users else -inf
        if limit is None:
            return wait_s
        return max(wait_s, self._usage.use(quota, limit, amount, now, wait_max_s))

    def _use_of_tenant(self, quota: str, client: Client, amount: float, wait_max_s: float = inf) -> float:
        """Charge `amount` to the quota of the client's tenant, and return the seconds to wait; -inf if there is no limit."""
        if (rates := self._of_users.get(client.principal.name)) is None:
            return -inf
        rate = rates[quota]
        rate.used += max(0.0, amount)
        if rate.limit is None:
            return -inf
        wait_s = rate.reserve.use(amount, rate.limit, asyncio.get_running_loop().time(), wait_max_s)
        rate.throttled_s += max(0.0, wait_s) if amount > 0 else 0.0
        return wait_s

    def may_change_partitions(self, call: QuotaSubject, count: int, *, is_strict: bool) -> bool:
        """Charge `count` created or deleted partitions to the mutation quota (KIP-599), and return whether the change may
        proceed.

        If the quota is already exceeded, a strict client is refused. Other clients do not know this error, so they only pause.
        """
        if not self.is_on:
            return True
        if not is_strict:
            self.charge(CONTROLLER_MUTATION_RATE, call, count)
        elif self._use(CONTROLLER_MUTATION_RATE, call, 0) > 0:
            self.charge(CONTROLLER_MUTATION_RATE, call, 0)
            return False
        else:
            self._use(CONTROLLER_MUTATION_RATE, call, count)
        return True

    def refund_partitions(self, call: QuotaSubject, count: int) -> None:
        """Refund the mutation quota for `count` partitions that the controller has refused, and shorten the client's pause."""
        if not (self.is_on and count):
            return
        self._use(CONTROLLER_MUTATION_RATE, call, -count)
        until = asyncio.get_running_loop().time() + max(0.0, *(self._use(quota, call, 0) for quota in RATES))
        call.client.throttled_until = min(call.client.throttled_until, until)
        call.client.in_burst_until = min(call.client.in_burst_until, until + BURST_S)

    def charge_connection(self, address: str) -> float:
        """Charge a new connection to the rate of its address, and return the seconds to hold it before closing it; 0 to accept
        it.
        """
        if not self.is_on:
            return 0.0
        now = asyncio.get_running_loop().time()
        limit = self._usage.limit(CONNECTION_CREATION_RATE, address, now=now)
        if limit is None:
            return 0.0
        wait_s = self._usage.use(CONNECTION_CREATION_RATE, limit, 1, now)
        if wait_s > 0:
            self._usage.use(CONNECTION_CREATION_RATE, limit, -1, now)  # otherwise a client that returns too early never gets in
            self.throttled_s[CONNECTION_CREATION_RATE] += wait_s
        return wait_s

    def fetch_bytes_max(self, call: QuotaSubject, bytes_max: int) -> int:
        """Return the size limit for a fetch response: `bytes_max`, reduced to the burst that the client's byte quotas allow."""
        if not self.is_on:
            return bytes_max
        now = asyncio.get_running_loop().time()
        limit = self._usage.limit(CONSUMER_BYTE_RATE, call.client.principal.name, call.client_id or "", now=now)
        rates = self._of_users.get(call.client.principal.name)
        if rates and (shared := rates[CONSUMER_BYTE_RATE].limit):
            bytes_max = min(bytes_max, int(shared * BURST_S))
        return bytes_max if limit is None else min(bytes_max, max(1, int(limit.value * BURST_S)))

    # --- around the handler of a request

    def handle(self, api_key: int, call: QuotaSubject, size: int, handler: Callable[[], Any]) -> Any:
        """Call a request's handler, charge the client's quotas, and return the handler's result with the throttle time added.

        `size` is the size of the request in bytes. Raises QuotaOverdrawn.
        """
        client = call.client
        if api_key in BYTE_RATES and BYTE_RATES[api_key] not in client.used_rates:
            client.used_rates.add(BYTE_RATES[api_key])
            # A pause follows its request, so a client could avoid each pause with a new connection.
            if (wait_s := self._use_of_tenant(BYTE_RATES[api_key], client, 0)) > 0:
                if wait_s > BURST_S:  # waiting requests hold memory that all clients share
                    raise QuotaOverdrawn(f"the tenant of {client.principal} is {wait_s:.0f} s ahead of its {BYTE_RATES[api_key]}")
                client.is_pipelining_paused = True
                handler = partial(_after, wait_s, handler)
        if api_key == PRODUCE:
            self.charge(PRODUCER_BYTE_RATE, call, size)
        started = self._clock.now()
        result = handler()
        spent_s = self._clock.now() - started
        if isinstance(result, asyncio.Future | Waiting):
            result = _awaited(result)
        if asyncio.iscoroutine(result):
            return self._finish(api_key, call, MeteredCoroutine(result, self._clock, spent_s))
        return self.charge_response(api_key, call, spent_s, result)

    async def _finish(self, api_key: int, call: QuotaSubject, result: MeteredCoroutine) -> Any:
        body = await result
        return self.charge_response(api_key, call, result.spent_s, body)

    def charge_response(self, api_key: int, call: QuotaSubject, spent_s: float, body: Any) -> Any:
        """Charge the fetched bytes and the handler's time to the client's quotas, and return the body with the throttle time."""
        if isinstance(body, FetchResponse):
            self.charge(CONSUMER_BYTE_RATE, call, _size_of(body))
        self.charge(REQUEST_PERCENTAGE, call, 100 * spent_s, wait_max_s=PAUSE_FOR_TIME_MAX_S)
        if not call.client.throttled_until:
            return body
        left_s = call.client.throttled_until - asyncio.get_running_loop().time()
        return _with_throttle_time(api_key, body, round(1000 * left_s)) if left_s > 0 else body


class MeteredCoroutine:
    """Awaits a coroutine, and measures the time in which it runs, but not that in which it waits."""

    def __init__(self, coroutine: Coroutine[Any, Any, Any], clock: Clock, spent_s: float) -> None:
        """`spent_s`: the time that was spent before."""
        self.spent_s = spent_s
        self._coroutine = coroutine
        self._clock = clock

    def __await__(self) -> Generator[Any, Any, Any]:
        step, value = self._coroutine.send, None
        while True:
            started = self._clock.now()
            try:
                waited_for = step(value)
            except StopIteration as end:
                return end.value
            finally:
                self.spent_s += self._clock.now() - started
            try:
                step, value = self._coroutine.send, (yield waited_for)
            except BaseException as error:
                step, value = self._coroutine.throw, error


def rates_of(image: Image) -> list[tuple[str, str, int]]:
    """Return (tenant name, quota name, limit) for each rate limit of each tenant."""
    tenants = tenants_of(image).by_name.values()
    return [(tenant.name, quota, tenant.numbers[quota]) for tenant in tenants for quota in RATES if quota in tenant.numbers]


async def _after(wait_s: float, handler: Callable[[], Any]) -> Any:
    """Sleep for `wait_s`, then call the handler and return its result."""
    await sleep(wait_s)
    result = handler()
    return await result if isinstance(result, Awaitable) else result


async def _awaited(result: Awaitable[Any]) -> Any:
    return await result


def _size_of(response: FetchResponse) -> int:
    """Return the number of record bytes in a fetch response."""
    return sum(len(piece) for topic in response.topics for partition in topic.partitions for piece in partition.records)


def _with_throttle_time(api_key: int, body: Any, throttle_time_ms: int) -> Any:
    if isinstance(body, ProduceResponse | FetchResponse):
        return replace(body, throttle_time_ms=throttle_time_ms)
    if isinstance(body, dict) and _has_throttle_time(api_key):
        return body | {THROTTLE_TIME: throttle_time_ms}
    return body


@cache
def _has_throttle_time(api_key: int) -> bool:
    return any(field.name == THROTTLE_TIME for field in all_fields(api_key, MessageDirection.RESPONSE))
