"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 3.3
BATCH_MS = 0.2
READ_MS = 1.5
NODE_MIB = 136
REPLICA_KIB = 17
IDLE_MS = 9.0
POLL_US = 0.0
DELIVERY_MS = 0.6
DELIVERY_INTERVAL_S = 6.0
