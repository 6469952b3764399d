"""The group coordinator: committed offsets, and the classic, consumer (KIP-848), share (KIP-932) and streams (KIP-1071) groups.

Change here: how offsets are committed, and when they expire.
"""
