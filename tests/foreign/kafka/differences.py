"""The tests of Kafka that fail against quorumlog, and why that is accepted."""

from tests.foreign.kafka.verdict import Difference

DIFFERENCES: tuple[Difference, ...] = ()
