"""Builds a quorum in which one voter has missed a committed entry."""

from tests.raft.cluster import RaftCluster


def written_without(absent: int, *, strangers: bool = False) -> RaftCluster:
    """Return three stopped voters that committed the command "precious" while voter `absent` was down."""
    cluster = RaftCluster(strangers=strangers).start_all()
    cluster.run(3.0)
    assert len(cluster.leaders()) == 1
    cluster.kill(absent)
    cluster.run(3.0)
    (leader,) = cluster.leaders()
    outcome = cluster.propose(leader, "precious")
    cluster.run(1.0)
    assert [one.name for one in outcome] == ["COMMITTED"]
    for voter in cluster.running():
        cluster.kill(voter)
    return cluster
