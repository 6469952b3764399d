"""Runs the front that the first argument names."""

from quorumlog.cli.kafka_tools.main import main

main()
