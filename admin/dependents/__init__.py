"""What depends on something that is about to be removed or revoked, for the commands and the console.

removal (the question) -> permissions (before and after it) -> checks (one for each kind of dependent) -> search (runs them)

Change here: a feature that uses topics, groups, users or permissions gets a check.
"""

CAPTURE_PREFIX = "quorumlog-cdc-"  # of the topic with the positions of a capture
