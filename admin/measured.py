"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""

WRITE_MS = 6.9
BATCH_MS = 0.75
READ_MS = 2.5
NODE_MIB = 122
REPLICA_KIB = 13
