"""Names that somebody may have meant."""

import difflib
from collections.abc import Iterable

LISTS = {kind: f"`quorumlog {kind}s list` shows those that exist" for kind in ("topic", "group", "user")}
LISTS["subject"] = "`quorumlog schema list` shows those that exist"


def unknown(kind: str, name: str, known: Iterable[str]) -> str:
    """The sentence for a name that does not exist, with the one that is most like it."""
    nearest = difflib.get_close_matches(name, sorted(known), n=1)
    hint = f"did you mean {nearest[0]!r}?" if nearest else LISTS.get(kind)
    return f"there is no {kind} {name!r}{f'; {hint}' if hint else ''}"
