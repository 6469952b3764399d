"""Checks exactly-once processing with real stream engines, while nodes and engine instances are killed.

    make streams                                     Kafka Streams and Quix Streams, side by side on one cluster of three nodes
    python -m tests.streams --minutes 10 --rows 200000 --seed 7
    python -m tests.streams --engine quix --kills 0  one engine, without kills
    python -m tests.streams --engine connect         a pipeline of pipelines/ instead of an engine
    python -m tests.streams --peer kafka             the same on Apache Kafka itself
    python -m tests.streams --quick                  a few thousand lines, one kill

The engines' committed output must equal a batch computation over the same input. See docs/reference/streams.md.
"""
