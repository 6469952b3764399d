"""Libraries for services: exactly-once consumers, projections and retries.

They use confluent-kafka and aiokafka unmodified, and the retry policy of admin/.

Change here: what these libraries share.
"""
