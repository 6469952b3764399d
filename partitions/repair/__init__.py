"""Finding and repairing the damage of one replica, without destroying a last copy. `node/repair/` runs this work.

Change here: what is saved under `stray/` before a truncation.
"""
