"""Reads and validates a manifest, without a cluster.

    file (the sections) -> document (YAML with lines) -> topics, access, schemas (one entry each) -> values (one value each)

Change here: what the file may contain, and the messages for mistakes in it.
"""
