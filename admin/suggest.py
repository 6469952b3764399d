"""Error messages for unknown names, which suggest the most similar existing name."""

from collections.abc import Collection, Iterable

from .errors import InvalidInput

LISTS = {kind: f"`quorumlog {kind}s list` shows those that exist" for kind in ("topic", "group", "user")}
LISTS["transactional id"] = "`quorumlog transactions list` shows those that exist"
LISTS["subject"] = "`quorumlog schema list` shows those that exist"


def unknown(kind: str, name: str, known: Iterable[str]) -> str:
    """Return the message for a name that does not exist, with the most similar known name as a hint."""
    hint = _nearest(name, known) or LISTS.get(kind)
    return f"there is no {kind} {name!r}{f'; {hint}' if hint else ''}"


def no_such_setting(kind: str, name: str, known: Collection[str]) -> str:
    """Return the message for an unknown setting of a topic, broker or group, with the most similar name as a hint."""
    hint = _nearest(name, known)
    return f"{kind}s have no setting {name!r}{f'; {hint}' if hint else ''}"


def refuse_unknown(kind: str, given: Iterable[str], known: Collection[str]) -> None:
    """Raise InvalidInput for the first of the given settings that is not known. The error's details list all names."""
    for name in given:
        if known and name not in known:
            names = [f"  {known_name}" for known_name in sorted(known)]
            raise InvalidInput(no_such_setting(kind, name, known)).with_details(["There are:", *names])


def _nearest(name: str, known_names: Iterable[str]) -> str | None:
    """Return a "did you mean" hint with the most similar known name, or None."""
    import difflib  # only errors need it

    return next((f"did you mean {match!r}?" for match in difflib.get_close_matches(name, sorted(known_names), n=1)), None)
