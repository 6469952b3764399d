"""Restores the nodes of a cluster from the objects of another one, as `quorumlog recover` does."""

from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.metadata.image import Image
from quorumlog.node.offline.bucket_restore.report import RestoreReport
from quorumlog.node.offline.bucket_restore.restoration import BucketRestore, RestoreOptions
from tests.sim.everything.ledger import Ledger, NamedPartition
from tests.sim.everything.site import Site
from tests.sim.everything.topics import COMPACTION, TIERS
from tests.sim.invariants import ledger as committed


async def restore(site: Site, objects: dict[str, bytes], old: Image, ledger: Ledger) -> dict[NamedPartition, int]:
    """Restore `site` from `objects`, and return the reported end offsets. Mark omitted transactions in the ledger."""
    report = await _fill_disks(site, objects)
    ends = {(topic["topic"], one["partition"]): one["end_offset"] for topic in report.topics for one in topic["partitions"]}
    site.note(f"restored up to {ends}, without {report.left_out}")
    for (topic, partition), end in ends.items():
        key = old.topics[topic].topic_id, partition
        site.watch.model.ledgers[key] = committed.Ledger(key, restored_to=end)
    for transaction in ledger.transactions:
        transaction.is_reported = any(f"of producer {transaction.producer_id} " in line for line in report.left_out)
    for one in ledger.sent.values():
        if one.topic.name in not_uploaded(ledger):
            one.transaction = None
    return {place: ends.get(place, 0) for place in ledger.read_to}


def not_uploaded(ledger: Ledger) -> tuple[str, ...]:
    """Return the names of the topics whose records are not uploaded to the object store."""
    return tuple(name for name, topic in ledger.topics.items() if not topic.has(TIERS, COMPACTION))


async def _fill_disks(site: Site, objects: dict[str, bytes]) -> RestoreReport:
    bucket = MemoryObjects("memory://old", wall_ms=next(iter(site.machines.values())).clock.wall_ms)
    for key, content in objects.items():  # each gets a time, which stands for that of its upload if no manifest lists it
        await bucket.put(key, content)
    for machine in site.machines.values():
        machine.replace_disk(site.rng)
        restoration = BucketRestore(machine._config(), RestoreOptions(allow_deletion=True), old=bucket, new=site.objects)
        await restoration.prepare(machine.store, machine.clock.wall_ms())
        await restoration.run(machine.disk, machine.store, lambda *_: lambda _: None)
    return restoration.report
