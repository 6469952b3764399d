"""The group coordinator: committed offsets, and the classic, consumer (KIP-848) and share (KIP-932) groups.

Change here: how offsets are committed, and when they expire.
"""
