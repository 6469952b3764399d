"""The cluster as an immutable image, and the decisions of the controller about it. No I/O.

Change here: elections, ISRs, topics, registration of brokers.
"""
