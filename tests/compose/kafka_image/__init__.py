"""Checks that the image takes the place of Kafka's images: in compose files, in Testcontainers, and under faults."""
