"""The tests of other projects that were written for Kafka, run against `Cluster`. See docs/reference/testing.md."""
