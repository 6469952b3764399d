"""Wrappers with the names of Kafka's tools, for the health checks and init containers of compose files.

`python -m quorumlog.cli.kafka_tools NAME ARGUMENTS...` runs one. Each wrapper translates Kafka's options into calls of `admin/`,
and prints what Kafka's tool prints. Health checks run every few seconds, so nothing here imports click or another wrapper.

Change here: an option of one of Kafka's tools, or its output.
"""
