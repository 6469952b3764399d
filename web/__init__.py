"""HTTP servers in front of any cluster. Each runs in its own process, so its work never shares a node's event loop.

Change here: the console, the gateway, and what they share.
"""
