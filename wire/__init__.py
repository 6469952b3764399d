"""Kafka's wire formats: framing, messages, record batches, error codes. No I/O.

Change here: the format of requests, responses and batches.
"""
