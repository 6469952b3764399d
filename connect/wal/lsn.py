"""Addresses in the log (log sequence numbers)."""


def lsn_text(lsn: int) -> str:
    """Format a log sequence number as PostgreSQL does, such as 16/B374D848."""
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def lsn_of(text: str) -> int:
    """Parse a log sequence number such as 16/B374D848. Raises ValueError."""
    high, slash, low = text.partition("/")
    if not slash:
        raise ValueError(f"{text!r} is not an LSN")
    return (int(high, 16) << 32) | int(low, 16)
