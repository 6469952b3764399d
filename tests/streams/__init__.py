"""Checks exactly-once processing with real stream engines, while nodes and engine instances are killed.

    make streams                                     Kafka Streams and Quix Streams, side by side on one cluster of three nodes
    python -m tests.streams --minutes 10 --rows 200000 --seed 7
    python -m tests.streams --engine quix --kills 0  one engine, nobody is killed
    python -m tests.streams --engine connect         a pipeline of pipelines/ instead of an engine
    python -m tests.streams --peer kafka             the same on Apache Kafka itself
    python -m tests.streams --quick                  a few thousand lines, one kill

What they wrote, read with read_committed, must be what a batch computation over the same lines says: docs/reference/streams.md.
"""
