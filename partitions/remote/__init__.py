"""The part of a partition's log that is in an object store (docs/architecture/tiering.md). Nothing here uses the store itself.

`layout.py` names the objects. `manifest.py` and `segment_object.py` are their formats: a change needs a level.
"""
