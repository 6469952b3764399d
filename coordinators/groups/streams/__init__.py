"""Groups of Kafka Streams (KIP-1071): the coordinator knows the application's topology, and assigns its tasks.

Change here: partition counts of internal topics, the placement of active and standby tasks.
"""
