"""The settings of topics that earlier releases have stored, and that no longer exist.

Their values stay in the metadata, because a node of version 0.6 obeys them. They have no effect here, and no response shows them.
"""

BY_CONTENT = "quorumlog.dedup.by.content"
REMOVED_SETTINGS = frozenset({BY_CONTENT, "quorumlog.dedup.ids.max"})


def is_always_so(name: str, value: str | None) -> bool:
    """Return whether a request asks for what each topic now does. Programs of version 0.6 do that when they create a queue.

    Below the level CONTENT_ALWAYS_COMPARED, the setting must still be stored.
    """
    return (name, value) == (BY_CONTENT, "true")
