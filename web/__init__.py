"""HTTP in front of any cluster. Each room is a process of its own, so that its work never shares a node's event loop.

Change here: the console, the gateway, and what they share.
"""
