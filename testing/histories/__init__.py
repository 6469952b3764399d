"""Clients that record what they send and receive, and the check of that history for anomalies.

Change here: what is recorded of a client; how anomalies are reported to a test.
"""
