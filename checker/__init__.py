"""Checks a history of client operations against a Kafka-compatible cluster for anomalies, such as lost or duplicated records.

Change here: the format of histories, reports.
"""
