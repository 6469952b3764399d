"""The client's side of Kafka's protocol, without I/O: the choice of versions, and SASL.

Change here: which versions a client uses; how it authenticates.
"""
