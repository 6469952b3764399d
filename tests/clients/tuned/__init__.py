"""A comparison of quorumlog with Apache Kafka under random producer and consumer settings.

docs/development/old-and-tuned-clients.md says what is compared.
"""
