"""Authentication of clients: the server's side of each SASL mechanism, without I/O.

Change here: how a client proves who it is.
"""
