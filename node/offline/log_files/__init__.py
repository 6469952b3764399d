"""Reads the segment files of a data directory without its node, and changes nothing.

Change here: `quorumlog log`, and the records that `quorumlog stray` finds.
"""
