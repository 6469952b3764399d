"""A queue of clients that wait for memory, in which the tenants take turns."""

from collections.abc import Callable

NO_TENANT = ""
TENANT_DIVISOR = 2  # the clients of one tenant get half of a limit


class WaitingLine[Waiter]:
    """The waiters of each tenant in the order of their arrival. Clients outside all tenants count as one more tenant."""

    def __init__(self) -> None:
        self._by_tenant: dict[str, dict[Waiter, None]] = {}  # the tenant whose turn is next comes first
        self._tenants: dict[Waiter, str] = {}

    def __len__(self) -> int:
        return len(self._tenants)

    def __contains__(self, waiter: Waiter) -> bool:
        return waiter in self._tenants

    def has_waiters(self, tenant: str) -> bool:
        return tenant in self._by_tenant

    def add(self, waiter: Waiter, tenant: str) -> None:
        """Append a waiter, unless it has its place already."""
        if waiter not in self._tenants:
            self._tenants[waiter] = tenant
            self._by_tenant.setdefault(tenant, {})[waiter] = None

    def discard(self, waiter: Waiter) -> None:
        tenant = self._tenants.pop(waiter, None)
        if tenant is not None:
            del self._by_tenant[tenant][waiter]
            if not self._by_tenant[tenant]:
                del self._by_tenant[tenant]

    def first(self, is_within_share: Callable[[Waiter, str], bool]) -> Waiter | None:
        """Return the waiter whose turn it is. A tenant is skipped if its first waiter is not within the tenant's share."""
        for tenant, waiters in self._by_tenant.items():
            waiter = next(iter(waiters))
            if is_within_share(waiter, tenant):
                return waiter
        return None

    def serve(self, waiter: Waiter) -> None:
        """Remove a waiter whose turn has come, and put its tenant behind the others."""
        tenant = self._tenants[waiter]
        self._by_tenant[tenant] = self._by_tenant.pop(tenant)
        self.discard(waiter)
