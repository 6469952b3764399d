"""The tables that `kafka-consumer-groups` prints for --list and --describe, with the columns and widths of Kafka's."""

from collections.abc import Mapping, Sequence

from quorumlog.admin import TopicPartition
from quorumlog.admin.groups import Group, Listing, Member
from quorumlog.admin.metadata import Broker
from quorumlog.cli.kafka_tools.output import aligned

TYPES = {"classic": "Classic", "consumer": "Consumer", "unknown": "Unknown"}  # of consumer groups, with Kafka's names
STATES = {
    "preparing_rebalancing": "PreparingRebalance",
    "completing_rebalancing": "CompletingRebalance",
    **{state: state.title() for state in ("stable", "empty", "assigning", "reconciling", "dead", "unknown")},
}
Row = Sequence[object]


def listing_lines(listings: Sequence[Listing], *, shows_type: bool, shows_state: bool) -> list[str]:
    """Return the names of the groups, or a table if their type or state is wanted."""
    if not shows_type and not shows_state:
        return [listing.id for listing in listings]
    rows = [("GROUP", "TYPE", "STATE")]
    rows += [(listing.id, TYPES[listing.type], STATES.get(listing.state, "Unknown")) for listing in listings]
    widths = (max([15, *(len(listing.id) for listing in listings)]) + 10, 20, 20)
    columns = [index for index, is_shown in enumerate((True, shows_type, shows_state)) if is_shown]
    return aligned([[row[index] for index in columns] for row in rows], [widths[index] for index in columns])


def offset_lines(group: Group, committed: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> list[str]:
    """Return a row for each partition that the group reads or has read, and for each member without a partition."""
    owners = {partition: member for member in group.members for partition in member.assigned}
    rows: list[Row] = []
    for partition in sorted({*committed, *owners}):
        offset = committed.get(partition)
        end = ends.get(partition)
        lag = None if offset is None or end is None else end - offset
        rows.append((group.id, *partition, offset, end, lag, *_identity(owners.get(partition))))
    rows += [(group.id, *[None] * 5, *_identity(member)) for member in group.members if not member.assigned]
    if not rows:
        return []
    heading = ("GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
    return ["", *aligned([heading, *rows], (15, 15, 10, 15, 15, 15, 15, 15, 0))]


def member_lines(group: Group) -> list[str]:
    """Return a row for each member. The column of instance ids is only there if a member has one."""
    rows: list[list[object]] = [["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", ""]]
    rows += [
        [group.id, member.id, member.instance or "", member.host, member.client, len(member.assigned), ""]
        for member in group.members
    ]
    widths = [15, 15, 17, 15, 15, 15, 0]
    if not any(member.instance for member in group.members):
        del widths[2]
        for row in rows:
            del row[2]
    return ["", *aligned(rows, widths)]


def state_lines(group: Group, coordinator: Broker | None) -> list[str]:
    heading = ("GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS")
    where = None if coordinator is None else f"{coordinator.address}  ({coordinator.id})"
    row = (group.id, where, group.assignor or None, STATES.get(group.state, "Unknown"), len(group.members))
    return ["", *aligned([heading, row], (15, 25, 20, 20, 0))]


def _identity(member: Member | None) -> Row:
    return (None, None, None) if member is None else (member.id, member.host, member.client)
