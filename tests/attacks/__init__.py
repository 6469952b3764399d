"""Security tests that attack a local node while other clients use it: `make attacks` (docs/development/evidence.md).

Change here: what attackers try.
"""
