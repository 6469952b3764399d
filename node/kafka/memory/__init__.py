"""The memory that clients make a node hold: requests that are not handled yet, waiting fetches, and unread responses.

Change here: when a client waits for memory, and when a stalled one is closed.
"""
