"""Small Kafka clients for the simulator, which behave like librdkafka and record the outcome of each operation.

    Workload -> Producer, Reader, Admin -> Client (connections, metadata) -> Connection -> SimWire

They run on virtual time in one thread, draw every chance from the seed, and speak quorumlog's own codec.
"""
