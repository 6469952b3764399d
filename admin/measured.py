"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 6.9
BATCH_MS = 0.64
READ_MS = 3.2
NODE_MIB = 121
REPLICA_KIB = 13
