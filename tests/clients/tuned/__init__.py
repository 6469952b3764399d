"""Producers and consumers with drawn settings, on quorumlog and on Apache Kafka.

docs/development/old-and-tuned-clients.md says what is compared.
"""
