"""Sample records of a streams group, with the bytes that Apache Kafka stores for them."""

from quorumlog.coordinators.groups.streams import records
from quorumlog.coordinators.groups.streams.tasks import Tasks
from quorumlog.coordinators.groups.streams.topology import CopartitionGroup, InternalTopic, Subtopology, Topology

PAIRS = (("k", "v"),)
TASKS = Tasks(frozenset({("0", 1)}), frozenset({("0", 2)}))
REVOKING = records.MemberTasks(7, 6, records.UNREVOKED_TASKS, TASKS, Tasks(frozenset({("1", 3)})), {("0", 1): 4, ("1", 3): 5})
CHANGELOG, REPARTITION = InternalTopic("l", 0, 3, PAIRS), InternalTopic("r", 4, -1, ())
SUBTOPOLOGY = Subtopology("0", ("a",), (), (CHANGELOG,), ("s",), (REPARTITION,), (CopartitionGroup((0,), (), (0,)),))
KAFKA = [
    (
        records.StreamsGroupMetadata("g", records.GroupEpoch(7, -5, 0, PAIRS)),
        "0011000167",
        "000000000007fffffffffffffffb02000400000000010602026b027600",
    ),
    (
        records.StreamsMember("g", "m", records.MemberProfile("i", None, "c", "h", 9, 2, "p", ("e", 65535), PAIRS)),
        "001300016700016d",
        "00000269000263026800000009000000020270010265ffff0002026b02760000",
    ),
    (records.StreamsTargetEpoch("g", 7), "0014000167", "00000000000700"),
    (records.StreamsTarget("g", "m", TASKS), "001500016700016d", "00000202300200000001000202300200000002000100"),
    (
        records.StreamsAssignment("g", "m", REVOKING),
        "001600016700016d",
        "0000000000070000000602020230020000000101000502000000040202300200000002000102023102000000030100050200000005010100",
    ),
    (
        records.StreamsTopology("g", Topology(2, (SUBTOPOLOGY,))),
        "0017000167",
        "0000000000020202300202610102026c00000000000302026b0276000002027302027200000004ffff01000202000001020000000000",
    ),
]
