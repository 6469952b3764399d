"""Sets the storage limit of a tenant."""

from tests.node.cluster import TENANT


async def limit(cluster, size, tenant="acme"):
    await cluster.configure(TENANT, tenant, {"prefix": f"{tenant}.", "stored.bytes.max": str(size)})
