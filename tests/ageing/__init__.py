"""Repeats what a long life repeats on real nodes, and checks that they do not grow: `python -m tests.ageing`.

operations.py      what clients and operators repeat
disruptions.py     what needs processes: truncations, elections of the controller, restarts
measured_node.py   the node program, with a socket for measurements
aged_cluster.py    three such nodes, each with an ext4 image and a cgroup
histories.py       lowers the bounds of a node's histories
holdings.py        names the attributes that have grown
limits.py          what counts as level
"""
