"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 6.0
BATCH_MS = 0.42
READ_MS = 2.4
NODE_MIB = 150
REPLICA_KIB = 16
IDLE_MS = 12.4
POLL_US = 20.5
DELIVERY_MS = 0.97
DELIVERY_INTERVAL_S = 6.0
