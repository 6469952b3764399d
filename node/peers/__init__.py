"""What all users of the services in `proto/peers.proto` share: the parser of messages, and the support of the last release.

Change here: `last_release.py`, after each release. A new call needs a method in `proto/peers.proto`, and nothing here.
"""
