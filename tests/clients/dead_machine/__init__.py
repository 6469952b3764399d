"""Tests of how each client recovers from a silently dead machine, with and without refresh hints.

Run them as root with `make dead-machine`.

All clients work side by side on one cluster. Then all packets of one node are dropped. That node leads one of the three
partitions of each topic. It is no controller or coordinator, so only a hint could start a rebalance or abort a transaction.
"""
