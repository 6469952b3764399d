"""Small Kafka clients for the simulator, which behave like librdkafka and record the outcome of each operation.

    Workload -> Producer, Reader, Admin -> Client (connections, metadata) -> Connection -> SimWire

The clients run on virtual time in one thread, take all randomness from the seed, and use quorumlog's own codec.
"""
