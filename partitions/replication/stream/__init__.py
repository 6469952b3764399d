"""The protocol of the replication stream between a follower and a leader, as two cores that never wait and read no clock.

    follower_stream.py   the follower's core, with the states of a followed partition
    leader_stream.py     the leader's core; `progress.py` has the states of a sent partition
    messages.py          what the two send to each other
    node.py              what they need of their node

The node (`node/replication/`), the model check and the tests of three replicas all run these cores.
Change here: what a follower or a leader does with a message.
"""
