"""Tests of pipelines that copy numbered rows from a file, database or cluster into topics, while processes are killed.

    rows.py        the rows, and the check of those that have arrived
    pipeline.py    what a pipeline consists of, and the reader of its topics
    catalogue.py   all pipelines by name: those of tools.py, mirror.py and captures.py
    workers.py     Kafka Connect's processes; jars.sha256 pins their jars, and Debezium's
    tables.py      the databases, and the writer of their rows
    trial.py       a run with kills:    python -m tests.streams --engine debezium-postgres
    measure.py     a run without kills: python -m tests.streams.pipelines.measure

See docs/reference/streams.md.
"""
