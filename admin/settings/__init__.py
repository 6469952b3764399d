"""Where a cluster is and how to log in: addresses, the environment, profiles and properties files.

Change here: how a client finds a cluster and its credentials.
"""
