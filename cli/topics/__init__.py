"""`quorumlog topics`.

Change here: a command about topics, moves and elections.
"""
