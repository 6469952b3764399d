"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 7.6
BATCH_MS = 0.63
READ_MS = 4.2
NODE_MIB = 138
REPLICA_KIB = 14
IDLE_MS = 13.6
POLL_US = 6.4
DELIVERY_MS = 1.04
DELIVERY_INTERVAL_S = 6.0
