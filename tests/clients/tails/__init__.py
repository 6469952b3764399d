"""Tests that each client reads exactly the records of logs that have offsets without records, and reaches the log end.

logs.py writes the logs, relay.py observes each consumer's position, and run.py checks the results.
"""
