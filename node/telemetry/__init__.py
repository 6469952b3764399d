"""The telemetry of a node: log lines, metrics and traces.

Change here: the name, meaning or source of a metric.
"""
