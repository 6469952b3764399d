"""The headers by which producers identify their records for deduplication."""

EVENT_ID = b"event-id"
EVENT_SCOPE = b"quorumlog-event-scope"  # equal event ids of different scopes are different events
