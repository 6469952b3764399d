"""The handlers of Kafka's APIs, one file for each.

Each file ends with an entry named `API`, which `node/api_table.py` finds. Code that several handlers use is in `shared/`.

Change here: one API.
"""
