"""An exhaustive model check of one partition's replication, over the product's own cores (docs/development/model-check.md).

scopes.py        what is searched: budgets of writes and faults, and what may be delayed
search.py        the breadth-first search; traces.py prints its findings
properties.py    what must hold, and the exceptions that the guarantees make
world.py         the environment: the network, clients, crashes and disks
node.py          the shell of a node, with repair.py
    leading.py       the shell of the product's `LeaderStream`
    following.py     the shell of its `FollowerStream`
    replica.py       the product's partition, on memory_log.py
controller.py    the shell of the controller
messages.py      what these shells send
snapshots.py     immutable states of a shell with its cores, so that each of its transitions runs only once
freezing.py      copies and compares the cores
"""
