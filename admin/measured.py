"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 7.4
BATCH_MS = 0.61
READ_MS = 3.6
NODE_MIB = 139
REPLICA_KIB = 15
IDLE_MS = 29.6
POLL_US = 6.6
DELIVERY_MS = 1.95
DELIVERY_INTERVAL_S = 6.0
