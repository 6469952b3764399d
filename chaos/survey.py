"""Finds out whether a cluster can bear a fault now."""

from collections.abc import Iterable, Sequence

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.departure import find_verdict
from quorumlog.admin.diagnosis.shared_domains import SharedDomain, crowded_partitions, partition_warnings
from quorumlog.admin.diagnosis.state import min_in_sync
from quorumlog.admin.errors import Unsupported, if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.nodes import Host, name_of
from quorumlog.admin.wording import about_partitions

from .messages import PREFIX, Survey


def survey(admin: Admin, *, with_details: bool, of_hosts: bool = False) -> Survey:
    """Read the state of the nodes, and of all topics that the user may describe. Raises AdminError.

    The details are the warnings and the versions, which only the plan needs. With `of_hosts`, whole hosts are to fail.
    """
    metadata = admin.metadata()
    partitions = {
        f"{topic.name}-{partition.number}": partition for topic in metadata.topics.values() for partition in topic.partitions
    }
    expected = {*admin.nodes.all(), *(node for partition in partitions.values() for node in partition.replicas)}
    problems = [f"node {node} is down" for node in sorted(expected - metadata.brokers.keys())]
    behind = [name for name, partition in partitions.items() if set(partition.replicas) - set(partition.in_sync)]
    problems += about_partitions(behind, "with a replica that is not in sync")
    try:
        permitted_members = if_permitted(admin.quorum.members)
    except Unsupported:
        permitted_members = []
    members = permitted_members or []
    problems += [f"voter {member.id} has a new disk, and does not count" for member in members if member.role == "uncounted"]
    hosts = list(admin.nodes.hosts().values()) if of_hosts else []
    warnings = []
    if with_details and not problems:
        warnings = _effects_on_others(admin, hosts if of_hosts else sorted(metadata.brokers))
        if others := [name for name in metadata.topics if name.startswith(PREFIX)]:
            warnings.append(f"another run is in progress, or has left its topics, such as {others[0]}")
    facts = admin.nodes.facts_of_each(metadata.brokers) if with_details else {}
    return Survey(
        metadata.cluster_id,
        {node: broker.address for node, broker in metadata.brokers.items()},
        [member.id for member in members if member.role in ("leader", "voter")],
        admin.servers.security.user,
        problems,
        warnings,
        may_see_voters=permitted_members is not None,
        versions={node: of_node.version for node, of_node in facts.items() if of_node.version},
        hosts={host.name: list(host.nodes) for host in hosts},
        needed_hosts=_needed_hosts(admin, hosts, metadata.topics.values()),
    )


def _needed_hosts(admin: Admin, hosts: Sequence[Host], topics: Iterable[Topic]) -> list[str]:
    """Return a sentence for each host that has several replicas of partitions, which would stop without it."""
    if not hosts:
        return []
    domains = [SharedDomain("host", host.name, frozenset(host.nodes)) for host in hosts]
    crowded = crowded_partitions(domains, final_replicas(topics, {}))
    minimums, errors = min_in_sync(admin, sorted({partition.topic for partition in crowded}))
    if errors:
        raise errors[0]
    return partition_warnings(domains, crowded, minimums)


def _effects_on_others(admin: Admin, subjects: Sequence[int | Host]) -> list[str]:
    try:
        verdicts = {name_of(subject): find_verdict(admin, subject) for subject in subjects}
    except AdminError as error:
        return [f"the effect of a fault on other topics is unknown: {error}"]
    return [f"without {name}: {text}" for name, verdict in verdicts.items() for text in verdict.reasons + verdict.warnings]
