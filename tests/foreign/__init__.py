"""Runs other projects' Kafka test suites against quorumlog. See docs/reference/testing.md."""
