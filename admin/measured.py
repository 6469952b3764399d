"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 7.8
BATCH_MS = 0.75
READ_MS = 3.4
NODE_MIB = 141
REPLICA_KIB = 15
IDLE_MS = 13.6
POLL_US = 6.4
DELIVERY_MS = 1.0
DELIVERY_INTERVAL_S = 6.0
