"""Names that somebody may have meant."""

from collections.abc import Collection, Iterable

LISTS = {kind: f"`quorumlog {kind}s list` shows those that exist" for kind in ("topic", "group", "user")}
LISTS["subject"] = "`quorumlog schema list` shows those that exist"


def unknown(kind: str, name: str, known: Iterable[str]) -> str:
    """The sentence for a name that does not exist, with the one that is most like it."""
    hint = _nearest(name, known) or LISTS.get(kind)
    return f"there is no {kind} {name!r}{f'; {hint}' if hint else ''}"


def no_such_setting(kind: str, name: str, known: Collection[str], *, lists_all: bool = False) -> str:
    """The same for a setting of a topic, a broker or a group."""
    hint = _nearest(name, known)
    sentence = f"{kind}s have no setting {name!r}{f'; {hint}' if hint else '.' * lists_all}"
    return f"{sentence} There are: {', '.join(sorted(known))}" if lists_all else sentence


def _nearest(name: str, known: Iterable[str]) -> str | None:
    import difflib  # only errors need it

    return next((f"did you mean {one!r}?" for one in difflib.get_close_matches(name, sorted(known), n=1)), None)
