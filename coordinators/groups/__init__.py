"""The group coordinator: committed offsets, and groups of all three types.

Change here: offsets: commit, expiry.
"""
