"""The part of a partition's log that is in an object store (docs/architecture/tiering.md). Nothing here uses the store itself.

Change here: the keys and formats of objects (this needs a level), retention of tiered topics, the rules for orphans.
"""
