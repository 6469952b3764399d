"""Runs the wrapper that the first argument names."""

from quorumlog.cli.kafka_tools.main import main

if __name__ == "__main__":
    main()
